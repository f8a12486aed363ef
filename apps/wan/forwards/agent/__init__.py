"""Port forwards, with hairpin access."""
