"""``lan``: models, services and pages."""
