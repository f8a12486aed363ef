"""Probes of the paths between members, and what the kernel knows of their connections."""
