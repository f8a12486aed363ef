"""``manage.py backup FILE``: write the portal's database and keys into one file."""

import argparse
import os
from pathlib import Path
from typing import Any

from django.conf import settings
from django.core.management.base import BaseCommand, CommandError
from django.template.defaultfilters import filesizeformat

from nfvportal.server.backups import backup_write
from nfvportal.server.errors import SuperviseError


class Command(BaseCommand):
    """May run at any time. The file is as secret as the portal itself: only its owner can read it."""

    help = "Back up the database and keys to one file. The portal can keep running."

    def add_arguments(self, parser: argparse.ArgumentParser) -> None:
        """Declare the command's argument."""
        parser.add_argument("file", type=Path, help="the file to write, for example portal.tar.gz")

    def handle(self, *args: Any, **options: Any) -> None:
        """Write beside the old file, then take its place: a full disk costs no backup."""
        path: Path = options["file"]
        fresh = path.with_name(path.name + ".new")
        try:
            with os.fdopen(os.open(fresh, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as file:
                backup_write(file, settings.PATHS, settings.DATABASE_URL)
                file.flush()
                os.fsync(file.fileno())
            fresh.rename(path)
        except (SuperviseError, OSError) as error:
            fresh.unlink(missing_ok=True)
            raise CommandError(str(error)) from error
        self.stdout.write(f"{path}: {filesizeformat(path.stat().st_size)}")
