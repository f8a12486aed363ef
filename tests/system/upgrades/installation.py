"""The recorded data of a release (see ``make.py``), unpacked into a state directory and a database of its own."""

import contextlib
import json
import os
import subprocess
import sys
import tarfile
import uuid
from collections.abc import Iterator
from pathlib import Path

import psycopg2
from django.contrib.contenttypes.models import ContentType
from django.db import connection
from django.test import override_settings

from nfvportal.environment.paths import Paths
from nfvportal.server.postgres import binaries_find
from tests import CHECKOUT

HERE = Path(__file__).resolve().parent
RELEASES = ("a82d4e8", "8486d07", "645a898", "5dd0176", "2019441", "9164936d")
# Those that have backups and agent updates; those that also have configuration files, examples and the replicated map.
WITH_BACKUPS, WITH_CONFIGURATION = RELEASES[1:], RELEASES[2:]
# Those that also have summaries, change records and etcd snapshots.
WITH_SUMMARIES = RELEASES[4:]
WITHOUT_SAFE_VALUES = """
from unittest.mock import patch
import django
from nfvportal.server import prepare

def setup(original=django.setup):
    original()
    prepare.registry().safe_values.clear()

with patch("django.setup", setup):
    prepare.main()
"""


def database_url(name: str) -> str:
    return os.environ["DATABASE_URL"].replace("/nfvportal?", f"/{name}?")


def query(name: str, sql: str) -> list[tuple]:
    with contextlib.closing(psycopg2.connect(database_url(name))) as database, database.cursor() as cursor:
        database.autocommit = True
        cursor.execute(sql)
        return cursor.fetchall() if cursor.description else []


def recording_unpack(release: str, folder: Path) -> None:
    with tarfile.open(HERE / f"{release}.tar.gz") as archive:
        for member in archive:
            path = folder / member.name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(archive.extractfile(member).read())


class Installation:
    """A state directory, and a database on the test server that starts as a copy of ``template``."""

    def __init__(self, folder: Path, template: str = "template0") -> None:
        self.folder = folder
        self.paths = Paths.from_env({"NFV_STATE_DIR": str(folder / "state")})
        self.database = f"stored_{uuid.uuid4().hex[:8]}"
        query("postgres", f"CREATE DATABASE {self.database} TEMPLATE {template}")

    def unpack(self, release: str) -> None:
        """Unpack the release's files; the database stays as it is."""
        recording_unpack(release, self.folder)
        self.recorded = json.loads((self.folder / "recorded.json").read_text())

    def load(self) -> None:
        """Fill the database from the unpacked dump."""
        options = ["-Xq1", "-v", "ON_ERROR_STOP=1", "-o", os.devnull, "-f", self.folder / "database.sql"]
        subprocess.run([binaries_find({}) / "psql", *options, database_url(self.database)], check=True)

    def drop(self) -> None:
        query("postgres", f"DROP DATABASE {self.database} WITH (FORCE)")

    @property
    def environment(self) -> dict[str, str]:
        own = {"NFV_STATE_DIR": str(self.paths.state), "DATABASE_URL": database_url(self.database)}
        return {**os.environ, **own, "LAB_ENABLED": "0"}

    def run(self, *arguments: str | Path) -> str:
        """Run today's code on this installation and return its output."""
        command = [sys.executable, *arguments]
        done = subprocess.run(
            command, cwd=CHECKOUT, env=self.environment, capture_output=True, text=True, check=False
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def prepare(self, *, gives_safe_values: bool = False) -> str:
        """Do what ``up`` and ``install`` do before they serve.

        Args:
            gives_safe_values: otherwise that change stays pending, so that the data can be compared with the recording.
        """
        program = ("-m", "nfvportal.server.prepare") if gives_safe_values else ("-c", WITHOUT_SAFE_VALUES)
        return self.run(*program, "--progress")

    def tables(self) -> dict[str, list[dict]]:
        """Return all rows of all tables; the rows of partitions count for their parent."""
        names = query(
            self.database,
            "SELECT relname FROM pg_class "
            "WHERE relnamespace = 'public'::regnamespace AND relkind IN ('r', 'p') AND NOT relispartition",
        )
        selects = (
            f"SELECT '{name}', coalesce(json_agg(each), '[]') FROM \"{name}\" each" for (name,) in names
        )
        return dict(query(self.database, " UNION ALL ".join(selects)))

    @contextlib.contextmanager
    def opened(self) -> Iterator[None]:
        """Point this process's Django, in all threads, at this database, state directory and keys."""
        keys = json.loads(self.paths.secrets.read_text())
        connection.close()
        before, connection.settings_dict["NAME"] = connection.settings_dict["NAME"], self.database
        try:
            with override_settings(
                PATHS=self.paths,
                SECRET_KEY=keys["secret_key"],
                FIELD_KEYS=keys["field_keys"].split(","),
                LAB_ENABLED=False,
            ):
                yield
        finally:
            connection.close()
            connection.settings_dict["NAME"] = before
            ContentType.objects.clear_cache()
