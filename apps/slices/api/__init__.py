"""The REST API of ``slices``."""
