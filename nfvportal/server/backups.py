"""One file with all that makes a portal this one: its database, its keys and its settings.

Uploaded captures are not in it, nor raw samples, of which there may be gigabytes: their minutes are. Earlier releases
restore the backup from before an upgrade, so the names and formats of the members must stay.
"""

import gzip
import io
import json
import os
import re
import shutil
import subprocess
import tarfile
import tempfile
import time
import zlib
from contextlib import suppress
from pathlib import Path
from typing import IO, Final

from django.conf import settings
from django.db import connection
from psycopg2.extensions import make_dsn

from nfvportal import __version__
from nfvportal.environment.paths import Paths
from nfvportal.plugins.registry import registry
from nfvportal.portal.web.rest.outages import FULL_BYTES
from nfvportal.server.errors import SuperviseError
from nfvportal.server.postgres_clients import Client, client_for

KEYS: Final = "secrets.json"
SETTINGS: Final = "settings.json"
DATABASE: Final = "database.sql"
# The release that wrote the backup. Those before 0.13.0 have no such member.
VERSION: Final = "version"
# A backup fails rather than fill a disk that PostgreSQL may need.
FREE_MIN_BYTES: Final = 2 * FULL_BYTES
_CHUNK_BYTES: Final = 1 << 20
_DUMP_END: Final = b"-- PostgreSQL database dump complete"
_TAIL_BYTES: Final = 512
# PostgreSQL 17 and newer write it at the beginning, older servers do not know it.
_ONLY_NEW: Final = b"SET transaction_timeout = 0;\n"
_HEAD_BYTES: Final = 4096
# The dump removes only tables that it knows; those of a newer version would keep them.
_EMPTY: Final = b"""
DO $$ DECLARE name text; BEGIN
    FOR name IN SELECT tablename FROM pg_tables WHERE schemaname = 'public' LOOP
        EXECUTE format('DROP TABLE IF EXISTS public.%I CASCADE', name);
    END LOOP;
END $$;
"""


def backup_save(path: Path, partial: Path) -> None:
    """Write this portal's backup to ``partial``, check it, and rename it to ``path``. Only its owner can read it.

    Raises:
        SuperviseError, OSError: it failed, and ``path`` is unchanged.
    """
    database_url = make_dsn(settings.DATABASE_URL, dbname=connection.settings_dict["NAME"])
    partial.unlink(missing_ok=True)
    try:
        with os.fdopen(os.open(partial, os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o600), "w+b") as file:
            backup_write(file, settings.PATHS, database_url)
            file.flush()
            os.fsync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)  # the check must read the disk
            backup_check(file)
        partial.rename(path)
    finally:
        partial.unlink(missing_ok=True)
    folder_fd = os.open(path.parent, os.O_RDONLY)
    try:
        os.fsync(folder_fd)
    finally:
        os.close(folder_fd)


def backup_write(target: IO[bytes], paths: Paths, database_url: str) -> None:
    """Write a backup, while the portal runs: it shows one moment.

    Raises:
        SuperviseError: the database is unreachable, no installed ``pg_dump`` suits it, or the disk is nearly full.
    """
    _room_check(paths.state, 0)
    with (
        client_for(database_url) as client,
        tempfile.TemporaryFile(dir=paths.state) as spool,
        tarfile.open(fileobj=target, mode="w:gz", compresslevel=6) as archive,
    ):
        files = {VERSION: __version__.encode(), KEYS: _keys_in_use(paths)}
        if paths.settings.exists():
            files[SETTINGS] = paths.settings.read_bytes()
        for name, content in files.items():
            archive.addfile(_member(name, len(content)), io.BytesIO(content))
        # A member's size precedes its content, so the dump cannot go straight into the archive.
        size_bytes = _dump(client, spool, paths.state)
        spool.seek(0)
        with gzip.open(spool) as sql:
            archive.addfile(_member(DATABASE, size_bytes), sql)


def _room_check(folder: Path, size_bytes: int) -> None:
    if shutil.disk_usage(folder).free < size_bytes + FREE_MIN_BYTES:
        raise SuperviseError(f"The disk that holds {folder} has too little free space for a backup.")


def _member(name: str, size_bytes: int) -> tarfile.TarInfo:
    member = tarfile.TarInfo(name)
    member.size = size_bytes
    member.mode = 0o600
    member.mtime = int(time.time())
    return member


def _keys_in_use(paths: Paths) -> bytes:
    """Return a ``secrets.json`` that also has the keys from the environment or ``settings.json``."""
    field_keys = dict.fromkeys(settings.FIELD_KEYS)
    # After a restore, the file has keys that a running process has not loaded yet.
    with suppress(OSError, ValueError, KeyError):
        field_keys |= dict.fromkeys(json.loads(paths.secrets.read_text())["field_keys"].split(","))
    return json.dumps({"secret_key": settings.SECRET_KEY, "field_keys": ",".join(field_keys)}).encode()


def _dump(client: Client, spool: IO[bytes], folder: Path) -> int:
    """Write the compressed dump to a file in ``folder``, and return its uncompressed size."""
    options = "--no-owner", "--no-privileges", "--clean", "--if-exists"
    apps = (*registry().manifests, *registry().dormant)
    without = [f"--exclude-table-data={table}" for app in apps for table in app.backup_excludes]
    command = client.argv("pg_dump", *options, *without)
    with (
        tempfile.TemporaryFile() as said,
        gzip.open(spool, "wb", compresslevel=1) as sql,
        subprocess.Popen(command, env=client.env, stdout=subprocess.PIPE, stderr=said) as pg_dump,
    ):
        assert pg_dump.stdout is not None
        while chunk := pg_dump.stdout.read(_CHUNK_BYTES):
            sql.write(chunk)
            _room_check(folder, spool.tell())  # the archive follows
        if pg_dump.wait() != 0:
            said.seek(0)
            raise SuperviseError(_error_message(said.read()))
        return sql.tell()


def backup_check(source: IO[bytes]) -> None:
    """Read a whole backup: its checksum must match, and it must have keys and a complete dump.

    Raises:
        SuperviseError: it is damaged, no backup, or from a later release.
    """
    problem = "The file is not a complete nfvportal backup"
    tails = {}
    source.seek(0)
    try:
        with gzip.open(source) as plain, tarfile.open(fileobj=plain, mode="r:") as archive:
            for member in archive:
                if member.isfile():
                    tail_bytes = min(member.size, _TAIL_BYTES)
                    plain.seek(member.offset_data + member.size - tail_bytes)
                    tails[member.name] = plain.read(tail_bytes)
            plain.seek(0, os.SEEK_END)  # gzip compares the checksum there
    except (tarfile.TarError, gzip.BadGzipFile, zlib.error, EOFError) as error:
        raise SuperviseError(f"{problem}: {error}") from error
    written_by = tails.get(VERSION, b"").decode(errors="replace")
    if _release_of(written_by) > _release_of(__version__):
        raise SuperviseError(
            f"The backup is from nfvportal {written_by}, and this is {__version__}. Install that release to restore it."
        )
    if not tails.get(KEYS):
        raise SuperviseError(f"{problem}: it has no {KEYS}")
    if _DUMP_END not in tails.get(DATABASE, b""):
        raise SuperviseError(f"{problem}: {DATABASE} is missing or truncated")


def _release_of(version: str) -> list[int]:
    return [int(part) for part in re.findall(r"[0-9]+", version)[:3]]


def backup_read(source: IO[bytes], paths: Paths, database_url: str, afterwards: str = "") -> None:
    """Put a backup in the place of a portal's database and keys, both or neither; processes must start again after.

    The settings stay, because they name this server's database. The SQL in ``afterwards`` runs in the same transaction.

    Raises:
        SuperviseError: this is no backup, or the database refused it; nothing has changed.
    """
    backup_check(source)
    source.seek(0)
    with tarfile.open(fileobj=source, mode="r:gz") as archive, client_for(database_url) as client:
        keys, sql = (archive.extractfile(name) for name in (KEYS, DATABASE))
        assert keys is not None
        assert sql is not None
        fresh = paths.secrets.with_suffix(".new")
        fresh.unlink(missing_ok=True)
        fresh.touch(mode=0o600)
        fresh.write_bytes(keys.read())
        _restore(sql, client, afterwards)
        fresh.rename(paths.secrets)


def _restore(sql: IO[bytes], client: Client, afterwards: str) -> None:
    options = (
        "--no-psqlrc",
        "--quiet",
        "--single-transaction",
        "--set",
        "ON_ERROR_STOP=1",
        "--output",
        "/dev/null",
    )
    with tempfile.TemporaryFile() as said:
        psql = subprocess.Popen(
            client.argv("psql", *options), env=client.env, stdin=subprocess.PIPE, stderr=said
        )
        assert psql.stdin is not None
        try:
            psql.stdin.write(_EMPTY + sql.read(_HEAD_BYTES).replace(_ONLY_NEW, b"", 1))
            shutil.copyfileobj(sql, psql.stdin)
            psql.stdin.write(afterwards.encode())
            psql.stdin.close()
        except BrokenPipeError:  # it has ended, and says why
            pass
        except BaseException:  # a cut file must not look like a whole one
            psql.kill()
            raise
        finally:
            psql.wait()
        said.seek(0)
        if psql.returncode != 0:
            raise SuperviseError(_error_message(said.read()))


def _error_message(said: bytes) -> str:
    return "Database error: " + "\n".join(said.decode(errors="replace").strip().splitlines()[-3:])
