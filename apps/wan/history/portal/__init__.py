"""``history``: models, services and pages."""
