"""Finds the interfaces that lead to providers."""
