"""Checks, tools, and the explanation of a packet."""
