"""Decides which of a gateway's measurements travel at once, and summarises the others."""
