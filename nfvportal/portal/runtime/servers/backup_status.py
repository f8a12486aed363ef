"""The state of the automatic backups, for the overview and the alarm."""

from datetime import timedelta
from typing import Final

from django.utils import timezone

from nfvportal.portal.runtime.servers.models import Backup

OLD_AFTER: Final = timedelta(hours=30)


def newest_backup() -> Backup | None:
    """Return the newest backup that a server has written and read back."""
    return Backup.objects.filter(error="").order_by("pk").last()


def backup_problem() -> str:
    """Return why the backups need attention; empty if they do not."""
    recently = timezone.now() - OLD_AFTER
    # A running server retries every hour, so an older failure is that of a removed server.
    if failed := Backup.objects.exclude(error="").filter(created_at__gt=recently).order_by("pk").last():
        return f"The nightly backup failed on {failed.server}. {failed.error}"
    newest = newest_backup()
    advice = "Check that the worker of the queue jobs runs."
    if newest is None:
        return f"The portal has no backup. {advice}"
    if newest.created_at < recently:
        return f"The newest backup is from {newest.created_at:%Y-%m-%d %H:%M} UTC. {advice}"
    return ""
