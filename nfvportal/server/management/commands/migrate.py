"""``nfvportal migrate``: Django's command, which first backs up a database that is in use."""

from contextlib import ExitStack
from pathlib import Path
from typing import Any

from django.apps import apps
from django.core.management.base import CommandError, CommandParser
from django.core.management.commands import migrate
from django.db import connection
from django.db.migrations import Migration
from django.db.migrations.loader import MigrationLoader

from nfvportal import __version__
from nfvportal.portal.inventory.desired_states import reconciling_paused
from nfvportal.portal.runtime.servers.models import Backup
from nfvportal.portal.runtime.servers.start import preparing_alone
from nfvportal.server.automatic_backups import backup_add, backup_record
from nfvportal.server.errors import SuperviseError
from nfvportal.server.migration_detector import TableAutodetector


def _check_not_newer(loader: MigrationLoader) -> None:
    """This release would misread the tables of a later one, and drop what it does not know."""
    ours = {each.label for each in apps.get_app_configs() if each.name.startswith(("nfvportal.", "apps."))}
    unknown = loader.applied_migrations.keys() - loader.disk_migrations.keys()
    if later := sorted(f"{app}.{name}" for app, name in unknown if app in ours):
        raise CommandError(
            f"The database is from a later release than {__version__}: it has the migration {later[-1]}. "
            "Install that release again, or restore the backup from before the upgrade."
        )


class Command(migrate.Command):
    """``up`` and ``install`` migrate through this class too."""

    help = "Back up the database, then migrate it. `install` and `up` do this automatically."
    autodetector = TableAutodetector
    _backup: Path | None = None

    def add_arguments(self, parser: CommandParser) -> None:
        """Declare Django's arguments, in the manual's wording."""
        super().add_arguments(parser)
        parser._option_string_actions["--noinput"].help = "Do not prompt for input."

    def handle(self, *args: Any, **options: Any) -> None:
        """Migrate. The backup of an interrupted run is not recorded, so rotation never deletes it."""
        with (
            preparing_alone(lambda: self.stderr.write("Waiting for another server or a backup.")),
            ExitStack() as self._until_migrated,
        ):
            loader = MigrationLoader(connection)
            _check_not_newer(loader)
            self._is_in_use = bool(loader.applied_migrations)
            super().handle(*args, **options)
            if self._backup and Backup._meta.db_table in connection.introspection.table_names():
                backup_record(self._backup, Backup.Kind.MIGRATION)

    def migration_progress_callback(
        self, action: str, migration: Migration | None = None, fake: bool = False
    ) -> None:
        """Before the first change to a database in use, back it up and pause the desired states."""
        if action in {"apply_start", "unapply_start"} and self._is_in_use and not self._backup:
            self._backup = self.back_up()
            self._until_migrated.enter_context(reconciling_paused())
        super().migration_progress_callback(action, migration, fake)

    def back_up(self) -> Path:
        """Write the backup, and return its path."""
        try:
            path = backup_add(Backup.Kind.MIGRATION)
        except (SuperviseError, OSError) as error:
            raise CommandError(f"Nothing was migrated, because the backup failed. {error}") from error
        if self.verbosity:
            self.stdout.write(f"  Backup: {path}")
        return path
