"""Apply migrations; during an upgrade, name each one as it starts."""

import gc
from pathlib import Path

from django.core.management import call_command
from django.db import connection
from django.db.migrations import Migration
from django.db.migrations.executor import MigrationExecutor

from nfvportal.server.management.commands import migrate
from nfvportal.server.progress import Progress


class _Migrate(migrate.Command):
    """The command ``migrate``, which reports on ``total`` migrations; with 0 it reports nothing."""

    def __init__(self, progress: Progress, total: int) -> None:
        super().__init__()
        self._progress = progress
        self._total = total
        self._started_count = 0

    def back_up(self) -> Path:
        """Report the backup."""
        self._progress.begin("backup")
        path = super().back_up()
        self._progress.write(f"backup {path}")
        return path

    def migration_progress_callback(
        self, action: str, migration: Migration | None = None, fake: bool = False
    ) -> None:
        """Report the start of a migration."""
        super().migration_progress_callback(action, migration, fake)
        if action == "apply_start" and self._total:
            self._started_count += 1
            name = f"migration {self._started_count}/{self._total} {migration}"
            self._progress.begin(name)
            self._progress.write(name)


def migrations_apply(progress: Progress) -> None:
    """Apply all missing migrations. A new database gets its tables without a line for each.

    Raises:
        CommandError: the backup failed, so nothing was migrated.
    """
    executor = MigrationExecutor(connection)
    is_new = not executor.loader.applied_migrations
    total = 0 if is_new else len(executor.migration_plan(executor.loader.graph.leaf_nodes()))
    thresholds = gc.get_threshold()
    # Django builds its model classes again for each operation; frequent collections would take a fifth of the time.
    gc.set_threshold(200_000, 5, 5)
    try:
        call_command(_Migrate(progress, total), interactive=False, verbosity=0, skip_checks=True)
    finally:
        gc.set_threshold(*thresholds)
