"""``forwards``: models, services and pages."""
