"""The standby gateway."""
