"""Diagnostic tools that a user runs on the gateway: fixed, bounded operations."""
