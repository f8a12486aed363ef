"""Progress lines for steps that may take long: the elapsed time, and the database lock that a step waits for."""

import os
import threading
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import Final

FIRST_LINE_AFTER_S: Final = 3.0
LINE_INTERVAL_MAX_S: Final = 30.0
_BLOCKERS: Final = "SELECT pid, application_name FROM pg_stat_activity WHERE pid = ANY(pg_blocking_pids(%s))"


class Progress:
    """Writes lines to a file descriptor."""

    def __init__(self, fd: int) -> None:
        self._fd = fd
        self._current = ("", 0.0)

    def write(self, text: str) -> None:
        """Write one line; a closed terminal does not interrupt the work."""
        try:
            os.write(self._fd, f"  {text}\n".encode())
        except OSError:
            return

    def begin(self, name: str) -> None:
        """Name the part of the step that runs from now on; the elapsed time starts again."""
        self._current = (name, time.monotonic())

    @contextmanager
    def step(self, name: str) -> Iterator[None]:
        """Report on the block, at growing intervals, for as long as it runs. A short one prints nothing."""
        from django.db import connection

        connection.ensure_connection()
        self.begin(name)
        ended = threading.Event()
        arguments = (ended, connection.connection.get_backend_pid())
        reporter = threading.Thread(target=self._report, args=arguments, daemon=True)
        reporter.start()
        try:
            yield
        finally:
            ended.set()
            reporter.join()

    def _report(self, ended: threading.Event, backend_pid: int) -> None:
        reported, due_s = self._current, FIRST_LINE_AFTER_S
        while not ended.wait(0.5):
            if self._current != reported:
                reported, due_s = self._current, FIRST_LINE_AFTER_S
            name, started_s = reported
            elapsed_s = time.monotonic() - started_s
            if elapsed_s >= due_s:
                due_s = elapsed_s + min(elapsed_s, LINE_INTERVAL_MAX_S)
                self.write(f"{name}: running for {elapsed_s:.0f} s{_lock_wait(backend_pid)}")


def _lock_wait(backend_pid: int) -> str:
    """Return which database sessions block the given one, as the end of a line; empty if none does."""
    import psycopg2
    from django.conf import settings

    try:
        with (
            closing(psycopg2.connect(settings.DATABASE_URL, connect_timeout=5)) as other,
            other.cursor() as cursor,
        ):
            cursor.execute(_BLOCKERS, [backend_pid])
            blockers = [f"{pid} ({program})" if program else str(pid) for pid, program in cursor.fetchall()]
    except psycopg2.Error:
        return ""
    return f", waiting for a lock held by PostgreSQL process {', '.join(blockers)}" if blockers else ""
