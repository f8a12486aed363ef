"""``zones``: decisions without clock, socket or database."""
