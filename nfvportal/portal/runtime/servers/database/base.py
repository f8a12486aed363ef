"""The module that Django loads for the ``ENGINE`` ``nfvportal.portal.runtime.servers.database``."""

import os
from typing import Any, Final

import psycopg2
from django.db.backends.postgresql import base

from nfvportal.portal.runtime.servers.database.pooling import SharedSessionError, session_check

# With these, PostgreSQL ends the sessions of a portal server that vanished after 15 s instead of two hours. Keepalive
# probes cover an idle session, the user timeout one with an unacknowledged response. Unix sockets ignore them.
TCP_TIMEOUTS: Final = {
    "tcp_keepalives_idle": 5,
    "tcp_keepalives_interval": 2,
    "tcp_keepalives_count": 5,
    "tcp_user_timeout": 15_000,
}
_takes_options: dict[tuple[Any, ...], bool] = {}


class DatabaseWrapper(base.DatabaseWrapper):
    """Checks a database before a process first uses it: systemd starts web processes and workers on their own."""

    def get_new_connection(self, conn_params: dict[str, Any]) -> Any:
        """Connect; behind a pooler in transaction mode, fail as with an unreachable database."""
        address = tuple(conn_params.get(name) for name in ("host", "port", "dbname", "user"))
        if address not in _takes_options:
            _takes_options[address] = _check(conn_params)
        if _takes_options[address]:
            return super().get_new_connection(_with_timeouts(conn_params))
        connection = super().get_new_connection(conn_params)
        with connection, connection.cursor() as cursor:
            cursor.execute("; ".join(f"SET {name} = {value}" for name, value in TCP_TIMEOUTS.items()))
        return connection


def _with_timeouts(parameters: dict[str, Any]) -> dict[str, Any]:
    """Add the timeouts as start-up options, which also cover a session that is cut before its first statement."""
    ours = " ".join(f"-c {name}={value}" for name, value in TCP_TIMEOUTS.items())
    return {**parameters, "options": f"{ours} {parameters.get('options', os.environ.get('PGOPTIONS', ''))}"}


def _check(parameters: dict[str, Any]) -> bool:
    """Check the database's sessions; return whether it takes start-up options. Most poolers reject them."""
    try:
        session_check(lambda: psycopg2.connect(**_with_timeouts(parameters)))
    except psycopg2.OperationalError as error:
        is_rejected = "FATAL:" in str(error) or "ERROR:" in str(error)
        if isinstance(error, SharedSessionError) or not is_rejected:
            raise
        session_check(lambda: psycopg2.connect(**parameters))
        return False
    return True
