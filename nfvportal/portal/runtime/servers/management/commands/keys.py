"""``nfvportal keys``: compare this server's keys with the database, or record changed keys."""

from typing import Any

from django.core.management.base import BaseCommand, CommandError, CommandParser
from django.db import transaction

from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.runtime.servers.keys import is_database_built_in, keys_accept, keys_problem


class Command(BaseCommand):
    """Exit code 1 if the keys do not match."""

    help = "Check that this server's SECRET_KEY and FIELD_KEYS match the database."
    requires_system_checks: list[str] = []

    def add_arguments(self, parser: CommandParser) -> None:
        """Declare the command's argument."""
        parser.add_argument(
            "--accept",
            action="store_true",
            help="record this server's keys as the valid ones; secrets encrypted with a removed key stay unreadable",
        )

    def handle(self, *args: Any, **options: Any) -> None:
        """Check, or record."""
        if is_database_built_in():
            self.stdout.write("Nothing was compared: the built-in database accepts any keys.")
            return
        problem = keys_problem()
        if not problem:
            self.stdout.write("The keys match the database.")
            return
        if not options["accept"]:
            raise CommandError(f"{problem}.")
        with transaction.atomic():
            keys_accept()
            audit_record(
                actor=None,
                action="servers.keys_accept",
                subject="keys",
                before={"problem": problem},
                after=None,
            )
        self.stdout.write("The keys are recorded. Copy them to all other servers, and restart every server.")
