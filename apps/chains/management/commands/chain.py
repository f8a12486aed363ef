"""``chain`` as a Django command, for its help; ``nfvportal`` itself runs it without Django."""

from typing import Any

from django.core.management.base import BaseCommand, CommandParser

from apps.chains.management import chain_command


class Command(BaseCommand):
    """See ``management.chain_command``."""

    help = chain_command.HELP
    requires_system_checks: list[str] = []

    def add_arguments(self, parser: CommandParser) -> None:
        """Declare the command's arguments."""
        chain_command.add_arguments(parser)

    def handle(self, *args: Any, **options: Any) -> None:
        """Run the subcommand."""
        if code := chain_command.run(options):
            raise SystemExit(code)
