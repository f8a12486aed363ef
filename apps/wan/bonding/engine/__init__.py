"""``bonding``: decisions without clock, socket or database."""
