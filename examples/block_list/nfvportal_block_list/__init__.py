"""A block list that firewalls at several sites share."""
