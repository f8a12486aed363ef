"""``internet``: decisions without clock, socket or database."""
