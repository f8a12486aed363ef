"""Backup headquarters, and the trigger for local fallback."""
