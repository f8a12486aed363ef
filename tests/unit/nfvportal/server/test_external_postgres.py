"""The portal with an operator's PostgreSQL: one that requires TLS, or one behind PgBouncer."""

import io
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from threading import Event
from urllib.parse import urlsplit

import psycopg2
import pytest
from django.db import OperationalError, connection

from nfvportal.environment.paths import Paths
from nfvportal.portal.runtime.servers.database.base import TCP_TIMEOUTS
from nfvportal.server.backups import backup_read, backup_write
from nfvportal.server.errors import SuperviseError
from nfvportal.server.postgres import wait_for_url
from nfvportal.settings import _database
from tests.support.external_servers import pgbouncer, query, tls_postgres

pytestmark = pytest.mark.slow

SOCKET_DIR = connection.settings_dict["HOST"]


@pytest.fixture(scope="module")
def url(tmp_path_factory):
    with tls_postgres(tmp_path_factory.mktemp("pg")) as made:
        yield made


@pytest.fixture
def paths(tmp_path):
    made = Paths(state=tmp_path, run=tmp_path)
    made.secrets.write_text("{}")
    return made


@pytest.mark.parametrize("options", ["as given", "none", "passwords in the query"])
def test_backup_and_restore_over_tls_keep_passwords_off_command_lines(url, paths, monkeypatch, options):
    if options == "none":
        url = url.partition("?")[0]
    elif options != "as given":
        password = urlsplit(url).password
        url = url.replace(f":{password}@", "@") + f"&password={password}&sslpassword={password}"
    commands = []
    start = subprocess.Popen.__init__
    monkeypatch.setattr(
        subprocess.Popen,
        "__init__",
        lambda self, argv, **rest: commands.append(" ".join(map(str, argv))) or start(self, argv, **rest),
    )
    query(url, "DROP TABLE IF EXISTS site; CREATE TABLE site AS SELECT 'Köln' AS name")
    file = io.BytesIO()
    backup_write(file, paths, url)
    query(url, "DELETE FROM site")
    file.seek(0)
    backup_read(file, paths, url, "UPDATE public.site SET name = name || '!';")
    assert query(url, "SELECT name FROM site") == [("Köln!",)]
    assert any("pg_dump" in command and "portal" in command for command in commands)
    assert not [command for command in commands if "w/rd" in command or "w%2Frd" in command]


@pytest.mark.parametrize("has_old_client", [False, True])
def test_without_a_suitable_client_the_package_is_named(url, paths, monkeypatch, tmp_path, has_old_client):
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr("nfvportal.server.postgres.SYSTEM_FOLDERS", tmp_path)
    for name in ("pg_dump", "psql") if has_old_client else ():
        (tmp_path / name).write_text(f"#!/bin/sh\necho '{name} (PostgreSQL) 9.6.24'\n")
        (tmp_path / name).chmod(0o755)
    major = int(query(url, "SHOW server_version_num")[0][0]) // 10_000
    with pytest.raises(SuperviseError, match=f"apt-get install postgresql-client-{major}") as raised:
        backup_write(io.BytesIO(), paths, url)
    assert "SSL support is not compiled in" in str(raised.value)
    assert ("version 9 is older than the server" in str(raised.value)) == has_old_client


def test_a_wrong_password_is_not_blamed_on_the_client(url, paths):
    with pytest.raises(SuperviseError, match="password authentication failed") as raised:
        backup_write(io.BytesIO(), paths, url.replace("portal:", "portal:wrong"))
    assert "apt-get" not in str(raised.value)


def test_a_session_has_its_tcp_timeouts_before_its_first_statement(url, django_db_blocker):
    other = connection.copy()
    other.settings_dict |= _database(f"{url}&options=-c%20work_mem%3D5MB")
    with django_db_blocker.unblock(), closing(other), other.cursor() as cursor:
        cursor.execute("SELECT name, setting FROM pg_settings WHERE source = 'client'")
        at_start = dict(cursor.fetchall())
    assert at_start.items() >= {(name, str(value)) for name, value in TCP_TIMEOUTS.items()}
    assert at_start["work_mem"] == "5120", "the URL's own options still apply"


def _both_get_one_lock(url):
    with closing(psycopg2.connect(url)) as first, closing(psycopg2.connect(url)) as second:
        granted = []
        for client in (first, second):
            client.autocommit = True
            with client.cursor() as cursor:
                cursor.execute("SELECT pg_try_advisory_lock(%s)", [urlsplit(url).port])
                granted += cursor.fetchone()
        return all(granted)


def _fill_pool(url, count):
    held = [psycopg2.connect(url) for _ in range(count)]
    for each in held:
        each.cursor().execute("SELECT 1")
    for each in held:
        each.commit()
        each.close()


@pytest.mark.parametrize(
    ("options", "idle_count"),
    [
        ({"pool_mode": "transaction"}, 0),
        ({"pool_mode": "transaction"}, 3),
        ({"pool_mode": "transaction", "default_pool_size": 1}, 0),
        ({"pool_mode": "transaction", "server_round_robin": 1}, 2),
        ({"pool_mode": "transaction", "server_round_robin": 1}, 3),
        ({"pool_mode": "transaction", "server_reset_query_always": 1}, 2),
        ({"pool_mode": "statement"}, 0),
    ],
)
def test_pooling_by_transaction_is_rejected_at_start(tmp_path, options, idle_count):
    with pgbouncer(tmp_path, SOCKET_DIR, **options) as pooled:
        _fill_pool(pooled, idle_count)
        if not idle_count:
            assert _both_get_one_lock(pooled), "the fault that the check prevents"
        with pytest.raises(SuperviseError, match="pool_mode = session"):
            wait_for_url(pooled, 0)


def test_pooling_by_transaction_is_recognised_among_other_clients(tmp_path):
    done = Event()

    def work():
        with closing(psycopg2.connect(pooled)) as other, other.cursor() as cursor:
            other.autocommit = True
            while not done.is_set():
                cursor.execute("SELECT pg_sleep(0.001)")

    with pgbouncer(tmp_path, SOCKET_DIR, pool_mode="transaction") as pooled, ThreadPoolExecutor(3) as threads:
        workers = [threads.submit(work) for _ in range(3)]
        try:
            for _ in range(20):
                with pytest.raises(SuperviseError, match="pool_mode = session"):
                    wait_for_url(pooled, 0)
        finally:
            done.set()
        for worker in workers:
            worker.result()


def test_processes_that_start_on_their_own_reject_it_too(tmp_path, paths, django_db_blocker):
    with pgbouncer(tmp_path, SOCKET_DIR, pool_mode="transaction") as pooled, django_db_blocker.unblock():
        other = connection.copy()
        other.settings_dict |= {"NAME": "nfvportal", "HOST": "127.0.0.1", "PORT": urlsplit(pooled).port}
        for _ in range(2):
            with pytest.raises(OperationalError, match="pool_mode = session"):
                other.ensure_connection()
        # pg_dump would leave its empty search_path in a connection that other clients share.
        with pytest.raises(SuperviseError, match="pool_mode = session"):
            backup_write(io.BytesIO(), paths, pooled)


def test_pooling_by_session_works(tmp_path, paths):
    script = """
from django.db import connection
other = connection.copy()
for each in (connection, other):
    with each.cursor() as cursor:
        cursor.execute("SELECT pg_try_advisory_lock(4711)")
        print(cursor.fetchone()[0])
"""
    with pgbouncer(tmp_path, SOCKET_DIR, pool_mode="session") as pooled:
        wait_for_url(pooled, 0)
        backup_write(io.BytesIO(), paths, pooled)
        env = {**os.environ, "DATABASE_URL": pooled, "DJANGO_SETTINGS_MODULE": "nfvportal.settings"}
        assert subprocess.check_output([sys.executable, "-c", script], env=env).split() == [b"True", b"False"]
