"""Zone rules."""
