"""Traffic classes."""
