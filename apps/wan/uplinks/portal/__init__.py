"""``uplinks``: models, services and pages."""
