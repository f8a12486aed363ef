"""Detects a connection pooler that gives a client no PostgreSQL session of its own.

Session advisory locks, temporary tables, server-side cursors and ``pg_dump`` all need one. A pooler does not tell its
clients its mode, so the check observes which server processes answer.
"""

from collections.abc import Callable
from contextlib import closing
from typing import Final

import psycopg2
from psycopg2.extensions import connection as Connection  # noqa: N812  a class

ROUNDS: Final = 10


class SharedSessionError(psycopg2.OperationalError):
    """Clients share server sessions."""


def session_check(connect: Callable[[], Connection]) -> None:
    """Check that each connection keeps one server process to itself. Leaves no state in any session.

    Two clients take turns. A pool that reuses the newest idle connection gives both the same process; one that rotates,
    or serves other clients in between, gives one of them several.

    Raises:
        SharedSessionError: a pooler works in transaction or statement mode.
    """
    with closing(connect()) as first:
        first_pid = _server_pid(first)
        if first_pid == first.get_backend_pid():  # a pooler makes up the ID that it announces at login
            return
        with closing(connect()) as second:
            second_pid = _server_pid(second)
            turns = [(first, first_pid), (first, first_pid), (second, second_pid)] * ROUNDS
            if first_pid != second_pid and all(_server_pid(client) == pid for client, pid in turns):
                return
    raise SharedSessionError(
        "DATABASE_URL leads to a connection pooler in transaction or statement mode, which is not supported: the "
        "portal's locks need their own PostgreSQL session. Set pool_mode = session for this database in PgBouncer, "
        "or connect to PostgreSQL directly."
    )


def _server_pid(connection: Connection) -> int:
    connection.autocommit = True
    with connection.cursor() as cursor:
        cursor.execute("SELECT pg_backend_pid()")
        return int(cursor.fetchall()[0][0])
