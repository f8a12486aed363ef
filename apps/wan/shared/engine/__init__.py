"""``shared``: decisions without clock, socket or database."""
