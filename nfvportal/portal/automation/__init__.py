"""Automation rules: when an event matches, run an action."""
