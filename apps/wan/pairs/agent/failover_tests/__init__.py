"""Failover tests, which cut one link for a limited time."""
