"""``reservations``: models, services and pages."""
