"""``nfvportal up`` on the data of an old release, while a backup blocks a migration."""

import json
import re
import shutil
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import psycopg2
import pytest
from django.db import connection

from nfvportal.portal.accounts.sealing import unseal
from nfvportal.portal.inventory.desired_states import device_reconcile
from tests.bed.portal import WholePortal
from tests.support.waiting import PATIENCE_S, wait_until
from tests.system.upgrades.installation import Installation, database_url, query

pytestmark = pytest.mark.long


@pytest.fixture
def old(tmp_path, django_db_blocker):
    """The data of release a82d4e8, not yet migrated."""
    installation = Installation(tmp_path)
    installation.unpack("a82d4e8")
    installation.load()
    shutil.rmtree(installation.paths.postgres_data)  # the test server holds the database
    with django_db_blocker.unblock():
        yield installation
    installation.drop()


def test_up_shows_a_long_migration_and_computes_nothing_meanwhile(old):
    environment = {
        name: value for name, value in old.environment.items() if name not in ("VALKEY_URL", "NFV_RUN_DIR")
    }
    portal = WholePortal(old.folder, environment=environment)
    gateway_id = query(old.database, "SELECT id FROM inventory_device WHERE name = 'gw-a'")[0][0]

    def reconcile():
        with closing(connection):
            return device_reconcile(gateway_id)

    def shown(pattern):
        assert portal.is_running, portal.output()
        return re.search(pattern, portal.output())

    waiting = "SELECT 1 FROM pg_locks WHERE locktype = 'advisory' AND NOT granted"
    with (
        old.opened(),
        ThreadPoolExecutor() as pool,
        closing(psycopg2.connect(database_url(old.database))) as backup,
    ):
        backup.cursor().execute("LOCK TABLE wan_failoverevent IN ACCESS SHARE MODE")  # as pg_dump does
        with portal:
            portal.spawn()
            blocked = rf"wan\.0004\w+: running for \d+ s, waiting for a lock .* {backup.get_backend_pid()}"
            wait_until(lambda: shown(blocked), "the blocked migration in the terminal")
            specs = query(old.database, "SELECT spec FROM inventory_desiredstate WHERE role = 'wan.gateway'")
            assert [json.loads(unseal(spec))["side"] for (spec,) in specs] in (["a", "b"], ["b", "a"])
            computation = pool.submit(reconcile)
            wait_until(lambda: computation.done() or query(old.database, waiting), "the computation waits")
            assert not computation.done()
            backup.rollback()
            computation.result(PATIENCE_S)
            wait_until(lambda: shown("Ready in"), "the portal serves")
    numbers = re.findall(r"^  migration (\d+)/(\d+) \S+$", portal.output(), re.MULTILINE)
    assert numbers == [(str(number), str(len(numbers))) for number in range(1, len(numbers) + 1)]
    assert len(numbers) > 30
