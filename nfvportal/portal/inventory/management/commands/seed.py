"""``manage.py seed --demo``: put the demo inventory in."""

import argparse
from typing import Any

from django.conf import settings
from django.core.management.base import BaseCommand, CommandError

from nfvportal.portal.inventory.seeds import seed_demo, seeds_forget


class Command(BaseCommand):
    """Safe to repeat: what users changed or deleted stays that way."""

    help = "Create the demo's devices, links and traffic from the lab's topologies."

    def add_arguments(self, parser: argparse.ArgumentParser) -> None:
        """Declare the command's arguments."""
        parser.add_argument("--demo", action="store_true", help="required: confirms that demo data is wanted")
        parser.add_argument(
            "--restore", action="store_true", help="also recreate demo objects that users deleted"
        )

    def handle(self, *args: Any, **options: Any) -> None:
        """Seed."""
        if not options["demo"]:
            raise CommandError("--demo is required: this writes demo devices and links into the inventory")
        if options["restore"]:
            seeds_forget()
        seed_demo(settings.AGENTS_DIR, settings.LAB_TOPOLOGY)
        if options["verbosity"]:
            self.stdout.write("Demo inventory created.")
