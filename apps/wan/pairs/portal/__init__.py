"""``pairs``: models, services and pages."""
