"""What a backup holds, and that nothing waits for one."""

import io
import os
import tarfile
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from django.core.management import CommandError, call_command
from django.db import OperationalError, connection
from django.db.migrations.recorder import MigrationRecorder

from apps.wan.history.portal.samples import BIN_COLUMNS, PARTITIONED, partitions_make, samples_copy
from nfvportal import __version__
from nfvportal.environment.paths import Paths
from nfvportal.portal.inventory.models import Site
from nfvportal.server import backups
from nfvportal.server.backups import DATABASE, backup_check, backup_write
from nfvportal.server.errors import SuperviseError

pytestmark = pytest.mark.django_db(transaction=True)


def test_raw_samples_stay_out_and_their_tables_do_not(tmp_path: Path, monkeypatch) -> None:
    Site.objects.create(name="lyon-in-the-backup")
    samples_copy("wan_trafficbin", BIN_COLUMNS, [(datetime.now(UTC).isoformat(), 1, "flow-of-a-bin", 10)])
    paths = Paths(state=tmp_path, run=tmp_path)
    paths.secrets.write_text("{}")
    place = connection.settings_dict
    written = io.BytesIO()
    url = os.environ["DATABASE_URL"].replace("/nfvportal?", f"/{place['NAME']}?")
    assert place["NAME"] in url
    backup_write(written, paths, url)
    backup_check(written)
    monkeypatch.setattr(backups, "__version__", "0.9.0")
    with pytest.raises(SuperviseError, match=f"is from nfvportal {__version__}"):
        backup_check(written)
    written.seek(0)
    with tarfile.open(fileobj=written) as archive:
        file = archive.extractfile(DATABASE)
        assert file is not None
        sql = file.read().decode()
    assert "lyon-in-the-backup" in sql
    assert "flow-of-a-bin" not in sql
    with connection.cursor() as cursor:
        cursor.execute("SELECT relname FROM pg_class WHERE relkind = 'p'")
        assert {name for (name,) in cursor.fetchall()} == PARTITIONED.keys(), "days of raw samples"
    for table in PARTITIONED:
        assert f"CREATE TABLE public.{table} " in sql
        assert (f"COPY public.{table}" in sql) == (table in ("wan_minutepack", "wan_gatewayload"))


def test_inserts_do_not_queue_behind_partitions_that_wait_for_a_backup() -> None:
    reader = connection.copy()
    try:
        with reader.cursor() as cursor:
            cursor.execute("BEGIN; LOCK TABLE wan_trafficbin IN ACCESS SHARE MODE")  # as pg_dump does
        with pytest.raises(OperationalError, match="lock timeout"):
            partitions_make(datetime.now(UTC).date() + timedelta(days=30))
    finally:
        reader.close()


def test_the_database_of_a_later_release_is_not_touched():
    recorder = MigrationRecorder(connection)
    recorder.record_applied("wan", "9999_later")
    try:
        with pytest.raises(CommandError, match=r"from a later release .* wan\.9999_later"):
            call_command("migrate", verbosity=0)
    finally:
        recorder.record_unapplied("wan", "9999_later")
