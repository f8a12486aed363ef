"""``qos``: decisions without clock, socket or database."""
