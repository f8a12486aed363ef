"""``internet``: models, services and pages."""
