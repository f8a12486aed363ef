"""Finds ``pg_dump`` and ``psql`` that work with a given server, and hands them its address without passwords in argv.

The bundled programs have no TLS, and ``pg_dump`` rejects a server newer than itself.
"""

import os
import re
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

import psycopg2
from psycopg2.extensions import make_dsn, parse_dsn

from nfvportal.portal.runtime.servers.database.pooling import session_check
from nfvportal.server import postgres
from nfvportal.server.errors import SuperviseError


@dataclass(frozen=True, slots=True)
class Client:
    """The programs of one folder; they must run with the environment ``env``, which holds the password."""

    folder: Path
    dsn: str
    env: dict[str, str] = field(repr=False)

    def argv(self, program: str, *options: str) -> list[str]:
        """Return the command line of a program that connects to the database."""
        return [str(self.folder / program), *options, "--no-password", "--dbname", self.dsn]


@contextmanager
def client_for(url: str) -> Iterator[Client]:
    """Yield the first programs that are at least as new as the server and can connect to it.

    Raises:
        SuperviseError: the database is unreachable, or no programs are suitable; names the package to install.
    """
    major, uses_tls = _server(url)
    options = parse_dsn(url)
    env = dict(os.environ)
    if password := options.pop("password", ""):
        env["PGPASSWORD"] = password
    with tempfile.NamedTemporaryFile("w") as service_file:
        if key_password := options.pop("sslpassword", ""):  # libpq has no environment variable for it
            print(f"[nfvportal]\nsslpassword={key_password}", file=service_file, flush=True)
            env |= {"PGSERVICEFILE": service_file.name, "PGSERVICE": "nfvportal"}
        reasons = []
        for folder in _folders(uses_tls):
            client = Client(folder, make_dsn(**options), env)
            reason = _unsuitable(client, major)
            if not reason:
                yield client
                return
            reasons.append(f"\n  {folder}: {reason}")
    raise SuperviseError(
        f"Backup and restore need pg_dump and psql of PostgreSQL {major} or newer"
        f"{', with TLS support' if uses_tls else ''}. Run `apt-get install postgresql-client-{major}`; if your "
        f"distribution lacks that package, it is at apt.postgresql.org.{''.join(reasons)}"
    )


def _server(url: str) -> tuple[int, bool]:
    """Return the server's major version, and whether the portal's own connections use TLS."""
    try:
        session_check(lambda: psycopg2.connect(url, connect_timeout=5))
        with closing(psycopg2.connect(url, connect_timeout=5)) as connection:
            return connection.server_version // 10_000, connection.info.ssl_in_use
    except psycopg2.Error as error:
        raise SuperviseError(f"Database error: {str(error).strip()}") from error


def _folders(uses_tls: bool) -> list[Path]:
    """Return the folders with both programs, best first.

    With TLS the bundled programs come last: under libpq's default ``sslmode=prefer`` they would connect unencrypted.
    """
    bundled = []
    with suppress(SuperviseError):
        bundled.append(postgres.binaries_find({}))
    system = [*postgres.system_folders(), *map(Path, filter(None, os.get_exec_path()))]
    folders = [*system, *bundled] if uses_tls else [*bundled, *system]
    return [
        folder
        for folder in dict.fromkeys(folder.resolve() for folder in folders)
        if all(os.access(folder / program, os.X_OK) for program in ("pg_dump", "psql"))
    ]


def _unsuitable(client: Client, server_major: int) -> str:
    """Return why these programs cannot be used; empty if they can."""
    version = subprocess.run([client.folder / "pg_dump", "-V"], capture_output=True, text=True, check=False)
    found = re.search(r"\(PostgreSQL\) (\d+)", version.stdout)
    if found is None:
        return f"pg_dump reports no version: {version.stderr.strip()}"
    if int(found[1]) < server_major:
        return f"version {found[1]} is older than the server"
    argv = client.argv("psql", "--no-psqlrc", "--command", "SELECT 1")
    done = subprocess.run(argv, env=client.env, capture_output=True, text=True, check=False)
    return "" if done.returncode == 0 else " ".join(done.stderr.split()) or "psql failed"
