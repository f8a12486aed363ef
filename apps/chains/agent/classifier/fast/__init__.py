"""The classifier's part of the compiled fast path, which ``agent/fast`` describes."""
