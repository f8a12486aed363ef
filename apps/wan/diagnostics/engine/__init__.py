"""``diagnostics``: decisions without clock, socket or database."""
