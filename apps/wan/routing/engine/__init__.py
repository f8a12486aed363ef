"""``routing``: decisions without clock, socket or database."""
