"""Port forwards."""
