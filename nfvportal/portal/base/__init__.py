"""What all packages of the portal need from Django, PostgreSQL and Celery."""
