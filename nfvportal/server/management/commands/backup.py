"""``manage.py backup FILE``: write the portal's database, keys and settings into one file."""

import argparse
from pathlib import Path
from typing import Any

from django.core.management.base import BaseCommand, CommandError
from django.template.defaultfilters import filesizeformat

from nfvportal.server.backups import backup_save
from nfvportal.server.errors import SuperviseError


class Command(BaseCommand):
    """May run at any time. The file is as secret as the portal itself: only its owner can read it."""

    help = "Back up the database, keys and settings to one file. The portal can keep running."

    def add_arguments(self, parser: argparse.ArgumentParser) -> None:
        """Declare the command's argument."""
        parser.add_argument("file", type=Path, help="the file to write, for example portal.tar.gz")

    def handle(self, *args: Any, **options: Any) -> None:
        """Write beside the old file, then take its place: a full disk costs no backup."""
        path: Path = options["file"]
        try:
            backup_save(path, partial=path.with_name(path.name + ".new"))
        except (SuperviseError, OSError) as error:
            raise CommandError(str(error)) from error
        self.stdout.write(f"{path}: {filesizeformat(path.stat().st_size)}")
