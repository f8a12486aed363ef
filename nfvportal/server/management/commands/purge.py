"""``nfvportal purge NAME``: delete the data of a third-party app."""

from typing import Any

from django.core.management.base import BaseCommand, CommandError, CommandParser
from django.db import OperationalError

from nfvportal.common.layout import DEFAULT_APPS
from nfvportal.plugins.registry import registry
from nfvportal.portal.config.section import SystemActor
from nfvportal.portal.config.terminal import command_actor
from nfvportal.server.errors import SuperviseError
from nfvportal.server.purging import app_purge


class Command(BaseCommand):
    """Only this process loads the app; the portal should already run without it."""

    help = (
        "Delete the tables, alarms and automation rules of a third-party app. "
        "Disable the app first, and run this command with NFV_APPS set to its name."
    )
    requires_system_checks: list[str] = []

    def add_arguments(self, parser: CommandParser) -> None:
        """Declare the command's arguments."""
        parser.add_argument("name", help="the app's name")
        parser.add_argument("--yes", action="store_true", help="confirm that the data is deleted permanently")

    def handle(self, *args: Any, **options: Any) -> None:
        """Check the request, then purge."""
        name = options["name"]
        if name in DEFAULT_APPS:
            raise CommandError(f"{name} is a built-in app. It can be disabled, but its tables stay.")
        # Django would also reverse the migrations of another loaded app that depend on this one's.
        if list(registry().apps) != [name]:
            raise CommandError(f"Run this command with NFV_APPS={name}, so that it loads only that app.")
        if not options["yes"]:
            raise CommandError(f"The data of {name} would be lost. To delete it, add --yes.")
        try:
            app_purge(registry().apps[name], SystemActor(command_actor()))
        except SuperviseError as error:
            raise CommandError(str(error)) from error
        except OperationalError as error:
            raise CommandError(f"Nothing was deleted. Is the portal running? {error}") from error
        self.stdout.write(f"Deleted the data of {name}. Its package can now be uninstalled.")
