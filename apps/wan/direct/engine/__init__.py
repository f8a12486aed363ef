"""Decides when a direct path is dialled and used."""
