"""``nf`` as a Django command, for its help; ``nfvportal`` itself runs it without Django."""

from argparse import Namespace
from typing import Any

from django.core.management.base import BaseCommand, CommandParser

from apps.chains.management import nf_command


class Command(BaseCommand):
    """See ``management.nf_command``."""

    help = nf_command.HELP
    requires_system_checks: list[str] = []

    def add_arguments(self, parser: CommandParser) -> None:
        """Declare the command's arguments."""
        nf_command.add_arguments(parser)

    def handle(self, *args: Any, **options: Any) -> None:
        """Run the subcommand."""
        if code := nf_command.run(Namespace(**options)):
            raise SystemExit(code)
