"""``gateway``: models, services and pages."""
