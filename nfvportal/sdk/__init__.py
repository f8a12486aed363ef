"""The public Python interface for scripts and network functions. It does not need Django."""
