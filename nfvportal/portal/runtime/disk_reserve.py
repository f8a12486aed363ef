"""Holds some disk space back, and frees it when the disk is full: an alarm needs room in PostgreSQL and in Valkey."""

import contextlib
import logging
import os
import shutil
from pathlib import Path
from typing import Final

from nfvportal.portal.web.rest.outages import FULL_BYTES

logger = logging.getLogger(__name__)
# Less than ``FULL_BYTES``, so that the pages go on saying that the disk is full.
RESERVE_BYTES: Final = FULL_BYTES // 2
FREED_BELOW_BYTES: Final = FULL_BYTES - RESERVE_BYTES
TAKEN_ABOVE_BYTES: Final = 8 * FULL_BYTES


def reserve_keep(state: Path) -> None:
    """Create or delete the reserve in the state directory, as its disk's free space asks for. Never raises."""
    path = state / "reserve"
    with contextlib.suppress(OSError):
        free_bytes = shutil.disk_usage(state).free
        if free_bytes < FREED_BELOW_BYTES:
            path.unlink()
            logger.error("the disk that holds %s is full, and its reserve is now in use", state)
        elif free_bytes > TAKEN_ABOVE_BYTES and not (path.exists() and path.stat().st_size == RESERVE_BYTES):
            path.touch(mode=0o600)
            with path.open("wb") as file:
                os.posix_fallocate(file.fileno(), 0, RESERVE_BYTES)
