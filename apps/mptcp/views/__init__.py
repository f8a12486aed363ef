"""Pages of ``mptcp``."""
