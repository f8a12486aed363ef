"""Measurements, outages, the timeline and the report."""
