"""``routing``: models, services and pages."""
