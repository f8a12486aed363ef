"""``diagnostics``: models, services and pages."""
