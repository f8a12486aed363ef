"""``manage.py restore FILE``: put a backup in the place of this portal's database and keys."""

import argparse
from pathlib import Path
from typing import Any, Final

from django.conf import settings
from django.contrib.auth.models import User
from django.core.management.base import BaseCommand, CommandError
from django.db import connection

from nfvportal.portal.inventory.models import Device
from nfvportal.portal.jobs.kinds import JOB_KINDS
from nfvportal.server.backups import backup_read
from nfvportal.server.errors import SuperviseError

# A user may restore to escape a rollout. Its job ends before the next stage; other jobs continue as after a crash.
CANCEL: Final = (
    "UPDATE public.jobs_job SET cancel_requested_at = now() WHERE finished_at IS NULL AND kind = ANY(%s);"
)


class Command(BaseCommand):
    """A portal in which somebody worked already needs ``--replace``."""

    help = "Replace the database and keys with those of a backup. Restart the portal afterwards."

    def add_arguments(self, parser: argparse.ArgumentParser) -> None:
        """Declare the command's arguments."""
        parser.add_argument("file", type=Path, help="a file written by `nfvportal backup`")
        parser.add_argument(
            "--replace", action="store_true", help="overwrite a portal that already has devices or users"
        )

    def handle(self, *args: Any, **options: Any) -> None:
        """Look what would be lost, then restore."""
        counts = {"devices": Device.objects.count(), "users": User.objects.exclude(last_login=None).count()}
        if any(counts.values()) and not options["replace"]:
            found = " and ".join(f"{count} {name}" for name, count in counts.items() if count)
            raise CommandError(
                f"This portal has {found}, which would be lost. To overwrite them, add --replace."
            )
        with connection.cursor() as cursor:
            cancel = cursor.mogrify(CANCEL, [[name for name, kind in JOB_KINDS.items() if kind.is_rollout]])
        connection.close()
        try:
            with options["file"].open("rb") as file:
                backup_read(file, settings.PATHS, settings.DATABASE_URL, cancel.decode())
        except (SuperviseError, OSError) as error:
            raise CommandError(str(error)) from error
        self.stdout.write(
            "Restored. Run `nfvportal install NAME`, or restart `nfvportal up`, to load the restored keys."
        )
