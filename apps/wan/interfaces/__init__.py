"""Queries and actions for other apps."""
