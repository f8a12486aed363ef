"""``shared``: models, services and pages."""
