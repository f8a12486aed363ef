"""The backups that the portal writes every night and before migrations, and their rotation."""

import logging
import secrets
import socket
from datetime import datetime, timedelta
from pathlib import Path
from typing import Final

from django.conf import settings
from django.utils import timezone

from nfvportal import __version__
from nfvportal.portal.alarms.services import alarm_clear, alarm_report
from nfvportal.portal.runtime.servers.backup_status import backup_problem
from nfvportal.portal.runtime.servers.models import Backup
from nfvportal.portal.runtime.servers.start import preparing_if_free
from nfvportal.server.backups import backup_save
from nfvportal.server.errors import SuperviseError

logger = logging.getLogger(__name__)
NIGHTLY_HOUR_UTC: Final = 2
RETRY_AFTER: Final = timedelta(hours=1)
MIGRATION_BACKUPS_KEPT: Final = 3


def backup_add(kind: Backup.Kind) -> Path:
    """Write a new backup into the backup directory. It uses no model, so it works on the tables of any release.

    Raises:
        SuperviseError, OSError: it could not be written or read back; no file is left.
    """
    folder = _folder()
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    prefix = "nightly" if kind == Backup.Kind.NIGHTLY else f"before-{__version__}"
    path = folder / f"{prefix}-{timezone.now():%Y%m%dT%H%M%SZ}-{secrets.token_hex(2)}.tar.gz"
    # Always the same name, so that the next backup replaces what a killed one has left.
    backup_save(path, partial=folder / f".{socket.gethostname()}.partial")
    return path


def backup_record(path: Path, kind: Backup.Kind) -> None:
    """Record a checked backup, and delete this server's surplus ones of its kind. Only recorded files are deleted."""
    server = socket.gethostname()
    newest = Backup.objects.create(server=server, kind=kind, path=str(path), size_bytes=path.stat().st_size)
    Backup.objects.filter(server=server).exclude(error="").delete()
    kept_count = settings.BACKUP_KEEP if kind == Backup.Kind.NIGHTLY else MIGRATION_BACKUPS_KEPT
    present_count = 1
    for row in Backup.objects.filter(kind=kind, error="").exclude(pk=newest.pk).order_by("-pk"):
        try:
            _rotate(row, is_surplus=present_count >= kept_count)
        except OSError as error:
            logger.warning("could not delete an old backup: %s", error)
        present_count += _is_here(row)


def _rotate(row: Backup, *, is_surplus: bool) -> None:
    if is_surplus and _is_here(row):
        Path(row.path).unlink()
        row.delete()
    elif row.server == socket.gethostname() and not _is_here(row):
        row.delete()


def nightly_backup_run() -> None:
    """Write this server's nightly backup if it is due, and no migration or other backup is running."""
    with preparing_if_free() as is_free:
        if not is_free or not _is_due(timezone.now()):
            return
        try:
            path = backup_add(Backup.Kind.NIGHTLY)
        except (SuperviseError, OSError) as error:
            logger.warning("the nightly backup failed: %s", error)
            server = socket.gethostname()
            Backup.objects.filter(server=server).exclude(error="").delete()
            Backup.objects.create(server=server, kind=Backup.Kind.NIGHTLY, error=str(error))
        else:
            backup_record(path, Backup.Kind.NIGHTLY)
    backup_alarm_update()


def backup_alarm_update() -> None:
    """Report or clear the alarm about backups."""
    kind, key = "health.backup_missing", "portal:backups"
    if problem := backup_problem():
        alarm_report(kind=kind, key=key, subject="Portal", words=problem)
    else:
        alarm_clear(kind=kind, key=key)


def _is_due(now: datetime) -> bool:
    night = now.replace(hour=NIGHTLY_HOUR_UTC, minute=0, second=0, microsecond=0)
    if night > now:
        night -= timedelta(days=1)
    for row in Backup.objects.filter(kind=Backup.Kind.NIGHTLY, created_at__range=(night, now)):
        is_own = row.server == socket.gethostname()
        if row.error and is_own and now - row.created_at < RETRY_AFTER:
            return False
        if not row.error and (is_own or _is_here(row)):  # servers may share the directory
            return False
    return True


def _is_here(row: Backup) -> bool:
    """Whether this server has the file, in today's backup directory."""
    path = Path(row.path)
    return path.parent == _folder() and path.is_file()


def _folder() -> Path:
    return Path(settings.PATHS.state, settings.BACKUP_DIR)
