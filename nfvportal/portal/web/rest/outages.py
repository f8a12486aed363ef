"""What to say when a disk that the portal needs is full, or a server of it does not answer."""

import errno
import shutil
from pathlib import Path
from typing import Final

import django.db
import redis
from django.conf import settings

# Where PostgreSQL finds no room for the next 16 MB of its log, it stops.
FULL_BYTES: Final = 64 << 20
# Ours, and where Debian's servers keep their data when they run on this machine.
FOLDERS: Final = (
    settings.PATHS.state,
    *map(Path, ("/var/lib/postgresql", "/var/lib/redis", "/var/lib/valkey")),
)
DISK_FULL: Final = "53100"  # PostgreSQL's code of the error
_GOES_ON: Final = (
    "Free some disk space; the portal then recovers without a restart. Until then, changes may fail. "
    "Devices keep forwarding and buffer their events."
)


def full_disk_words() -> str:
    """Return which disk of this machine is full and what to do; empty when there is room.

    Asks the operating system alone: it can be said when nothing else answers, and costs microseconds.
    """
    for folder in FOLDERS:
        if folder.exists() and shutil.disk_usage(folder).free < FULL_BYTES:
            return f"The disk that holds {folder} is full. {_GOES_ON}"
    return ""


def trouble_words(error: BaseException | None) -> str:
    """Return why a request failed when a server of the portal is to blame; empty when it is the portal."""
    if isinstance(error, OSError) and error.errno in (errno.ENOSPC, errno.EDQUOT):
        return full_disk_words() or f"A disk of the portal’s server is full. {_GOES_ON}"
    if not isinstance(error, django.db.OperationalError | django.db.InterfaceError | redis.RedisError):
        return ""
    if words := full_disk_words():
        return words
    if getattr(error.__cause__, "pgcode", None) == DISK_FULL:
        return f"The database server’s disk is full. {_GOES_ON}"
    server = "Valkey" if isinstance(error, redis.RedisError) else "PostgreSQL"
    return f"{server} is unavailable; see the portal’s log. Devices keep forwarding."
