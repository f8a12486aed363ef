"""Several links at once."""
