"""Introduces branches to each other."""
