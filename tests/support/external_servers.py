"""Servers like those an operator brings, on the loopback: the system's PostgreSQL and Redis with TLS, and PgBouncer."""

import os
import shutil
import signal
import socket
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from urllib.parse import quote

import psycopg2
import pytest

from nfvportal.environment.paths import Paths
from nfvportal.server.errors import SuperviseError
from nfvportal.server.postgres import NAMESPACE, postgres_plan, wait_for_url
from nfvportal.server.setup import tool_path
from nfvportal.server.tether import tether
from tests.support.etcd import Authority, free_port
from tests.support.waiting import PATIENCE_S, wait_until

PASSWORD = "p@ss w/rd:'1"


def certificates_write(folder: Path) -> tuple[Path, Path, Path]:
    """Return the files of a private CA, and of a certificate for 127.0.0.1 and its key."""
    authority = Authority()
    files = folder / "private ca.pem", folder / "server.pem", folder / "server.key"
    for file, text in zip(files, (authority.pem, *authority.issue()), strict=True):
        file.write_text(text)
        file.chmod(0o600)
    return files


def query(url: str, sql: str) -> list[tuple]:
    """Run one statement on a new connection; return its rows."""
    with closing(psycopg2.connect(url)) as connection, connection.cursor() as cursor:
        connection.autocommit = True
        cursor.execute(sql)
        return cursor.fetchall() if cursor.description else []


@contextmanager
def tls_postgres(folder: Path) -> Iterator[str]:
    """Run a PostgreSQL that requires TLS and a password; yield the URL of a database whose owner is no superuser."""
    paths = Paths(state=folder / "state", run=folder)
    paths.make_directories()
    try:
        postgres = postgres_plan(paths, {"NFV_SYSTEM_SERVICES": "1"})
    except SuperviseError:
        pytest.skip("needs the package postgresql")
    if postgres.user_id is not None:
        pytest.skip("needs user namespaces when run as root")
    postgres.initialise()
    ca, certificate, key = certificates_write(folder)
    rules = "local all all trust\nhostssl all all 127.0.0.1/32 scram-sha-256\n"
    (postgres.data / "pg_hba.conf").write_text(rules)
    port = free_port()
    settings = {"listen_addresses": "127.0.0.1", "port": str(port), "fsync": "off", "ssl": "on"}
    settings |= {"ssl_cert_file": str(certificate), "ssl_key_file": str(key)}
    with _running(postgres.argv(settings, "QUIT"), port, folder / "postgres.log", signal.SIGQUIT):
        superuser = f"postgresql://nfvportal@/postgres?host={folder}&port={port}"
        wait_for_url(superuser, PATIENCE_S)
        query(superuser, f"CREATE ROLE portal LOGIN PASSWORD $${PASSWORD}$$")
        query(superuser, "CREATE DATABASE portal OWNER portal")
        options = f"sslmode=verify-full&sslrootcert={quote(str(ca))}"
        yield f"postgresql://portal:{quote(PASSWORD, safe='')}@127.0.0.1:{port}/portal?{options}"


@contextmanager
def tls_redis(folder: Path) -> Iterator[tuple[int, Path]]:
    """Run a Redis that speaks only TLS and requires ``PASSWORD``; yield its port and the file of its CA."""
    ca, certificate, key = certificates_write(folder)
    port = free_port()
    options = {"port": 0, "bind": "127.0.0.1", "tls-port": port, "tls-auth-clients": "no", "dir": folder}
    options |= {"tls-cert-file": certificate, "tls-key-file": key, "save": "", "requirepass": PASSWORD}
    words = [word for name, value in options.items() for word in (f"--{name}", str(value))]
    with _running([_program("redis-server"), *words], port, folder / "redis.log"):
        yield port, ca


@contextmanager
def pgbouncer(folder: Path, socket_dir: str, **options: object) -> Iterator[str]:
    """Run PgBouncer in front of the database ``nfvportal`` at a Unix socket; yield the URL that leads through it."""
    port = free_port()
    options |= {"listen_addr": "127.0.0.1", "listen_port": port, "unix_socket_dir": "", "auth_type": "any"}
    lines = ["[databases]", f"nfvportal = host={socket_dir} user=nfvportal", "[pgbouncer]"]
    lines += [f"{name} = {value}" for name, value in options.items()]
    (folder / "pgbouncer.ini").write_text("\n".join(lines) + "\n")
    # Like PostgreSQL, it does not run as root.
    prefix = [*NAMESPACE, "setpriv", "--pdeathsig", "KILL"] if os.geteuid() == 0 else []
    argv = [*prefix, _program("pgbouncer"), str(folder / "pgbouncer.ini")]
    with _running(argv, port, folder / "pgbouncer.log"):
        yield f"postgresql://nfvportal@127.0.0.1:{port}/nfvportal"


def _program(name: str) -> str:
    return shutil.which(name, path=tool_path()) or pytest.skip(f"needs the package {name}")


@contextmanager
def _running(argv: list[str], port: int, log: Path, stop: signal.Signals = signal.SIGKILL) -> Iterator[None]:
    def is_listening() -> bool:
        assert process.poll() is None, log.read_text()
        with suppress(OSError), socket.create_connection(("127.0.0.1", port)):
            return True
        return False

    with (
        log.open("w") as file,
        subprocess.Popen(argv, stdout=file, stderr=file, cwd="/", preexec_fn=tether(stop)) as process,
    ):
        try:
            wait_until(is_listening, f"{log.stem} listens")
            yield
        finally:
            process.send_signal(stop)
