"""The portal backs itself up every night and before migrations, rotates the files, and reports failures."""

import gzip
import io
import json
import socket
import stat
import tarfile
from contextlib import closing
from datetime import UTC, datetime, timedelta

import pytest
from cryptography.fernet import Fernet
from django.core.management import CommandError, call_command
from django.db import connection
from django.db.migrations.recorder import MigrationRecorder
from django.utils import timezone

from nfvportal.environment.paths import Paths
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.runtime.health.selectors import part_health
from nfvportal.portal.runtime.servers import start
from nfvportal.portal.runtime.servers.models import Backup
from nfvportal.server import backups
from nfvportal.server.automatic_backups import backup_record
from nfvportal.server.errors import SuperviseError
from nfvportal.server.keys import keys_ensure
from nfvportal.server.tasks import back_up, check_backups

pytestmark = [pytest.mark.django_db, pytest.mark.slow]


@pytest.fixture
def folder(settings, tmp_path):
    settings.PATHS = Paths(state=tmp_path, run=tmp_path)
    return tmp_path / "backups"


@pytest.fixture
def advance(monkeypatch):
    """Set the clock to a noon, and return a function that advances it."""
    times = [datetime(2027, 3, 1, 12, tzinfo=UTC)]
    monkeypatch.setattr(timezone, "now", lambda: times[-1])
    return lambda **span: times.append(times[-1] + timedelta(**span))


def health():
    (part,) = (part for part in part_health() if part["name"] == "backups")
    return part["state"], part["detail"]


def alarms():
    return [alarm.words for alarm in Alarm.objects.filter(kind="health.backup_missing", lasts=True)]


def recorded(folder, name, kind=Backup.Kind.NIGHTLY):
    folder.mkdir(exist_ok=True)
    (folder / name).write_text("a backup")
    backup_record(folder / name, kind)


def names(folder):
    return sorted(path.name for path in folder.iterdir())


def test_one_private_backup_per_night_has_the_settings_and_the_keys_in_use(folder, advance, settings):
    stored = keys_ensure(settings.PATHS)
    settings.FIELD_KEYS = [Fernet.generate_key().decode()]  # as from the environment
    settings.PATHS.settings.write_text('{"log_level": "WARNING"}')
    assert health()[0] == "off"
    back_up()
    (path,) = folder.iterdir()
    assert (stat.S_IMODE(folder.stat().st_mode), stat.S_IMODE(path.stat().st_mode)) == (0o700, 0o600)
    with tarfile.open(path) as archive:
        assert {member.mode for member in archive} == {0o600}
        assert archive.extractfile("settings.json").read() == settings.PATHS.settings.read_bytes()
        assert json.load(archive.extractfile("secrets.json")) == {
            "secret_key": settings.SECRET_KEY,
            "field_keys": f"{settings.FIELD_KEYS[0]},{stored['field_keys']}",
        }
    state, detail = health()
    assert state == "ok"
    assert detail.startswith("newest 2027-03-01 12:00 UTC")
    assert detail.endswith(str(path))
    advance(hours=13, minutes=59)
    back_up()
    assert len(names(folder)) == 1
    advance(minutes=1)
    back_up()
    assert len(names(folder)) == 2


def test_rotation_deletes_only_its_own_oldest_files(folder, settings):
    settings.BACKUP_KEEP = 2
    recorded(folder, "before-upgrade", Backup.Kind.MIGRATION)
    foreign = "nightly-20200101T020000Z-abcd.tar.gz"
    (folder / foreign).write_text("copied here for a restore")
    for name in ("1", "2", "3"):
        recorded(folder, name)
    assert names(folder) == ["2", "3", "before-upgrade", foreign]
    (folder / "3").unlink()
    recorded(folder, "4")
    assert names(folder) == ["2", "4", "before-upgrade", foreign], "a missing file does not count"
    settings.BACKUP_KEEP = 0
    recorded(folder, "5")
    assert names(folder) == ["5", "before-upgrade", foreign]
    assert Backup.objects.count() == 2


def test_a_failure_keeps_the_old_backup_raises_an_alarm_and_is_retried(
    folder, advance, settings, monkeypatch
):
    settings.BACKUP_KEEP = 1
    recorded(folder, "yesterday")
    Backup.objects.update(created_at=timezone.now() - timedelta(days=1))
    with monkeypatch.context() as full_disk:
        full_disk.setattr(backups, "FREE_MIN_BYTES", 1 << 60)
        back_up()
    (words,) = alarms()
    assert "has too little free space" in words
    assert health() == ("degraded", words)
    advance(minutes=59)
    back_up()
    assert names(folder) == ["yesterday"]
    advance(minutes=1)
    back_up()
    assert [name[:7] for name in names(folder)] == ["nightly"]
    assert alarms() == []


def test_a_missing_or_old_backup_raises_an_alarm(folder, advance):
    check_backups()
    assert "has no backup" in alarms()[0]
    recorded(folder, "1")
    advance(hours=30)
    check_backups()
    assert alarms() == []
    advance(minutes=1)
    check_backups()
    assert "The newest backup is from 2027-03-01 12:00 UTC" in alarms()[0]
    assert health()[0] == "degraded"


def test_each_server_writes_its_own_backup_unless_they_share_the_directory(folder, monkeypatch):
    recorded(folder, "of-the-first")
    monkeypatch.setattr(socket, "gethostname", lambda: "second")
    back_up()
    assert names(folder) == ["of-the-first"]
    (folder / "of-the-first").unlink()
    back_up()
    assert len(names(folder)) == 1
    assert Backup.objects.count() == 2


def test_no_nightly_backup_is_written_during_a_migration(folder):
    with closing(connection.copy()) as other, other.cursor() as cursor:
        cursor.execute("SELECT pg_advisory_lock(%s)", [start._PREPARE_LOCK])
        back_up()
        cursor.execute("SELECT pg_advisory_unlock_all()")
    assert not folder.exists()


def test_migrate_backs_up_first_and_stops_if_it_cannot(folder):
    call_command("migrate", "sessions", verbosity=0, skip_checks=True)
    assert not folder.exists(), "nothing to migrate"
    applied = MigrationRecorder.Migration.objects.filter(app="sessions")
    applied.delete()
    folder.write_text("not a directory")
    with pytest.raises(CommandError, match=r"Nothing was migrated, because the backup failed.*backups"):
        call_command("migrate", "sessions", fake=True, verbosity=0, skip_checks=True)
    assert not applied.exists()
    folder.unlink()
    call_command("migrate", "sessions", fake=True, verbosity=0, skip_checks=True)
    assert applied.exists()
    assert [Backup.objects.get(kind="migration").path] == [str(path) for path in folder.glob("before-*")]


def test_a_damaged_backup_is_neither_kept_nor_restored(folder, tmp_path, settings, monkeypatch):
    path = tmp_path / "portal.tar.gz"
    call_command("backup", path, stdout=io.StringIO())
    good = path.read_bytes()
    wrong_checksum = good[:-8] + bytes([good[-8] ^ 1]) + good[-7:]
    cut_dump = gzip.compress(gzip.decompress(good).replace(b"dump complete", b"-" * 13), 1)
    for damaged in (b"", good[: len(good) // 2], wrong_checksum, cut_dump):
        with pytest.raises(SuperviseError, match="not a complete nfvportal backup"):
            backups.backup_read(io.BytesIO(damaged), settings.PATHS, f"host={tmp_path}")
    monkeypatch.setattr(backups, "backup_write", lambda file, *_: file.write(wrong_checksum))
    with pytest.raises(CommandError, match="CRC check failed"):
        call_command("backup", path)
    assert list(tmp_path.iterdir()) == [path]
    assert path.read_bytes() == good
