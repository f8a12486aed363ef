"""Bandwidth reservations."""
