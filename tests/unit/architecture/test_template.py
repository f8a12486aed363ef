"""The tests' database template is rebuilt when any migration changes."""

import sys
from pathlib import Path

from django.db.migrations.loader import MigrationLoader

from tests import CHECKOUT
from tests.support.template import migration_files


def test_it_watches_every_migration_of_ours():
    migrations = MigrationLoader(None).disk_migrations.values()
    files = {Path(sys.modules[each.__module__].__file__) for each in migrations}
    ours = {path for path in files if not path.is_relative_to(sys.prefix) and path.is_relative_to(CHECKOUT)}
    assert len(ours) > 50
    assert ours <= set(migration_files())
