"""The desired state of each role."""
