"""Guided tasks, and the widgets of WAN settings."""
