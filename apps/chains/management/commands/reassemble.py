"""``reassemble`` as a Django command, for its help; ``nfvportal`` itself runs it without Django."""

from typing import Any

from django.core.management.base import BaseCommand, CommandParser

from apps.chains.formats.reassemble_command import HELP, add_arguments, run


class Command(BaseCommand):
    """See ``formats.reassemble_command``."""

    help = HELP
    requires_system_checks: list[str] = []

    def add_arguments(self, parser: CommandParser) -> None:
        """Declare the command's arguments."""
        add_arguments(parser)

    def handle(self, *args: Any, **options: Any) -> None:
        """Convert the capture."""
        if code := run(options["source"], options["target"], as_json=options["json"]):
            raise SystemExit(code)
