"""Errors, checks, readers and wire formats that agents and the portal share. No Django."""
