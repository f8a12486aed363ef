"""``zones``: models, services and pages."""
