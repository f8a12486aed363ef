"""``pairs``: decisions without clock, socket or database."""
