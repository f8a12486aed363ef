"""Admission, time windows and traffic matches, without clock or database."""
