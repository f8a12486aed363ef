"""Logs and flow records for the firm's own servers."""
