"""NTP for the hosts of a site."""
