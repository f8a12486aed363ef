"""``uplinks``: decisions without clock, socket or database."""
