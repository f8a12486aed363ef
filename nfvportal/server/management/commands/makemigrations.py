"""``nfvportal makemigrations``: Django's command, with the comparison that ``migrate`` uses."""

from django.core.management.commands import makemigrations

from nfvportal.server.migration_detector import TableAutodetector


class Command(makemigrations.Command):
    """Remove the validators from a new migration: it must import nothing that can change."""

    autodetector = TableAutodetector
