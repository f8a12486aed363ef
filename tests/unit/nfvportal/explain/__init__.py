"""Explain a packet."""
