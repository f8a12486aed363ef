"""``lan``: decisions without clock, socket or database."""
