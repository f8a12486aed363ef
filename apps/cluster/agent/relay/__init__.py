"""Relays between members, and the verification of repairs."""
