"""Troubleshooting checks."""
