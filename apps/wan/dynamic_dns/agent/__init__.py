"""Runs ddclient."""
