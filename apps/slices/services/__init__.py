"""Admission and the life cycle of slices."""
