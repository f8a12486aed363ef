"""``standby``: models, services and pages."""
