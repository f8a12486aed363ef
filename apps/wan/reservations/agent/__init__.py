"""Bandwidth reservations: marks, routes and measurements."""
