"""What a process does at its start because other servers may use the same database."""

import logging
import os
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from django.db import Error, connection

from nfvportal.portal.runtime.servers.keys import KeyMismatchError, server_register

logger = logging.getLogger(__name__)
RETRY_EVERY_S: Final = 0.25
_PREPARE_LOCK: Final = 0x6E66766D  # "nfvm"


def keys_guard(*, can_wait: bool) -> None:
    """End this process with ``EX_CONFIG`` if its keys do not fit the database.

    Args:
        can_wait: whether to block while the database is unreachable; otherwise a thread checks once it responds.
    """
    error = _check()
    if not error:
        return
    logger.info("the keys are checked once the database responds: %s", error)
    if can_wait:
        _check_when_reachable()
    else:
        threading.Thread(target=_check_when_reachable, name="keys", daemon=True).start()


def _check_when_reachable() -> None:
    while _check():
        time.sleep(RETRY_EVERY_S)


def _check() -> str:
    """Return why the database could not be asked; empty once the keys are checked."""
    try:
        server_register()
    except Error as error:
        return str(error).strip() or type(error).__name__
    except KeyMismatchError as error:
        print(error, file=sys.stderr, flush=True)
        os._exit(os.EX_CONFIG)  # also from a thread
    finally:
        connection.close()  # a worker forks next
    return ""


@contextmanager
def preparing_alone(on_wait: Callable[[], None]) -> Iterator[None]:
    """Run the block on one server at a time; ``on_wait`` is called once if another server is in it."""
    # Polled: a waiting statement holds a snapshot, and a migration that builds an index concurrently would wait for it.
    if not _lock("pg_try_advisory_lock"):
        on_wait()
        while not _lock("pg_try_advisory_lock"):
            time.sleep(RETRY_EVERY_S)
    try:
        yield
    finally:
        _unlock()


@contextmanager
def preparing_if_free() -> Iterator[bool]:
    """Take the lock of ``preparing_alone`` without waiting, and yield whether it was free."""
    is_free = _lock("pg_try_advisory_lock")
    try:
        yield is_free
    finally:
        if is_free:
            _unlock()


def _unlock() -> None:
    if connection.connection is not None and connection.is_usable():  # otherwise the lock is gone already
        _lock("pg_advisory_unlock")


def _lock(function: str) -> bool:
    with connection.cursor() as cursor:
        cursor.execute(f"SELECT {function}(%s)", [_PREPARE_LOCK])
        return bool(cursor.fetchone()[0])
