"""One file with all that makes a portal this one: its database and its keys.

Uploaded captures are not in it, nor raw samples, of which there may be gigabytes: their minutes are.
"""

import shutil
import subprocess
import tarfile
import tempfile
from typing import IO, Final

from nfvportal.environment.paths import Paths
from nfvportal.plugins.registry import registry
from nfvportal.server.errors import SuperviseError
from nfvportal.server.postgres_clients import Client, client_for

KEYS: Final = "secrets.json"
DATABASE: Final = "database.sql"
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


def backup_write(target: IO[bytes], paths: Paths, database_url: str) -> None:
    """Write a backup, while the portal runs: it shows one moment.

    Raises:
        SuperviseError: the database is unreachable, or no installed ``pg_dump`` suits it.
    """
    with (
        client_for(database_url) as client,
        tarfile.open(fileobj=target, mode="w|gz") as archive,
        tempfile.TemporaryFile(dir=paths.state) as sql,
    ):
        archive.add(paths.secrets, KEYS)
        options = "--no-owner", "--no-privileges", "--clean", "--if-exists"
        apps = (*registry().manifests, *registry().dormant)
        without = [f"--exclude-table-data={table}" for app in apps for table in app.backup_excludes]
        command = client.argv("pg_dump", *options, *without)
        done = subprocess.run(command, env=client.env, stdout=sql, stderr=subprocess.PIPE, check=False)
        if done.returncode != 0:
            raise SuperviseError(_error_message(done.stderr))
        sql.seek(0)
        archive.addfile(archive.gettarinfo(arcname=DATABASE, fileobj=sql), sql)


def backup_read(source: IO[bytes], paths: Paths, database_url: str) -> None:
    """Put a backup in the place of a portal's database and keys, both or neither; processes must start again after.

    Raises:
        SuperviseError: this is no backup, or the database refused it; nothing has changed.
    """
    try:
        with tarfile.open(fileobj=source, mode="r:gz") as archive, client_for(database_url) as client:
            keys, sql = (archive.extractfile(name) for name in (KEYS, DATABASE))
            assert keys is not None
            assert sql is not None
            fresh = paths.secrets.with_suffix(".new")
            fresh.unlink(missing_ok=True)
            fresh.touch(mode=0o600)
            fresh.write_bytes(keys.read())
            _restore(sql, client)
            fresh.rename(paths.secrets)
    except (tarfile.TarError, KeyError, EOFError, AssertionError) as error:
        raise SuperviseError(f"The file is not a complete nfvportal backup: {error}") from error


def _restore(sql: IO[bytes], client: Client) -> None:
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
