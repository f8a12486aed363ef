"""``bonding``: models, services and pages."""
