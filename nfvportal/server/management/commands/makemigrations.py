"""``nfvportal makemigrations``: Django's command, with the comparison that ``migrate`` uses."""

from django.core.management.base import CommandParser
from django.core.management.commands import makemigrations

from nfvportal.server.migration_detector import TableAutodetector


class Command(makemigrations.Command):
    """Remove the validators from a new migration: it must import nothing that can change."""

    autodetector = TableAutodetector

    def add_arguments(self, parser: CommandParser) -> None:
        """Declare Django's arguments, in the manual's wording."""
        super().add_arguments(parser)
        parser._option_string_actions["--noinput"].help = "Do not prompt for input."
