"""A replicated map with watches and locks. Import its public names from ``nfvportal.sdk``."""
