"""``firewall``: models, services and pages."""
