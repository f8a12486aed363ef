"""Dynamic DNS in the portal."""
