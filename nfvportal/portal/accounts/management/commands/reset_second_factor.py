"""``nfvportal reset_second_factor``: let a user in again when no administrator can log in to do so."""

from argparse import ArgumentParser
from typing import Any

from django.contrib.auth.models import User
from django.core.management.base import BaseCommand, CommandError

from nfvportal.portal.accounts.services import second_factor_reset


class Command(BaseCommand):
    """Removes a user's second factor."""

    help = "Remove a user's authenticator app and recovery codes."

    def add_arguments(self, parser: ArgumentParser) -> None:
        """Declare the user's name."""
        parser.add_argument("name", help="the user name")

    def handle(self, *args: Any, **options: Any) -> None:
        """Remove the factor."""
        name = options["name"]
        user = User.objects.filter(username=name).first()
        if user is None:
            raise CommandError(f"there is no user {name}")
        if not second_factor_reset(user=user):
            raise CommandError(f"{name} has no second factor")
        self.stdout.write(f"Removed the second factor of {name}.")
