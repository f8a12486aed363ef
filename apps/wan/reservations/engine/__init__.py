"""``reservations``: decisions without clock, socket or database."""
