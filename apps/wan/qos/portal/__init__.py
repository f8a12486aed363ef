"""``qos``: models, services and pages."""
