"""Reads the settings, and finds the data directory of the portal's host."""
