"""``history``: decisions without clock, socket or database."""
