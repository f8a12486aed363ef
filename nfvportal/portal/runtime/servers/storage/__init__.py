"""Django storage backends for uploaded files: the data directory, PostgreSQL, or the one that fits."""
