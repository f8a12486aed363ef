"""Celery's queues, its broker transport and the scheduler."""
