"""The portal's database backend: Django's for PostgreSQL, with TCP timeouts and a check of connection poolers."""
