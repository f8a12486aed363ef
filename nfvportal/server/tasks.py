"""Celery tasks of backups."""

from celery import shared_task

from nfvportal.server.automatic_backups import backup_alarm_update, nightly_backup_run


@shared_task(name="health.back_up")
def back_up() -> None:
    """Write the nightly backup of the server that gets this task, if it is due."""
    nightly_backup_run()


@shared_task(name="health.check_backups")
def check_backups() -> None:
    """Raise the alarm from another worker than the one that writes backups."""
    backup_alarm_update()
