"""The one directory that holds compiled kernels, build locks and build progress."""

import logging
import os
import stat
import tempfile
from collections.abc import Iterator
from functools import cache
from pathlib import Path

from nfvportal.common.layout import IMPORT_ROOT, IS_CHECKOUT

logger = logging.getLogger(__name__)


@cache
def cache_directory() -> Path:
    """Return the first writable candidate, created if necessary. It is never inside an installed package.

    Raises:
        OSError: not even the temporary directory is writable.
    """
    chosen = next(filter(_is_writable, _candidates()), None) or _private_temporary()
    configured = os.environ.get("NFV_CACHE_DIR")
    if configured and chosen != Path(configured).absolute():
        logger.warning("NFV_CACHE_DIR %s is not writable; compiled kernels go to %s", configured, chosen)
    return chosen


def _candidates() -> Iterator[Path]:
    if configured := os.environ.get("NFV_CACHE_DIR"):
        yield Path(configured).absolute()
    # The systemd units of earlier releases set only this one.
    if for_numba := os.environ.get("NUMBA_CACHE_DIR"):
        yield Path(for_numba, "nfvportal").absolute()
    if IS_CHECKOUT:
        yield IMPORT_ROOT / "__pycache__" / "kernels"
    for_user = Path(os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache"))  # noqa: PTH111  # never raises
    if for_user.is_absolute():
        yield for_user / "nfvportal"


def _is_writable(directory: Path) -> bool:
    try:
        directory.mkdir(parents=True, exist_ok=True)
    except OSError:
        return False
    return os.access(directory, os.W_OK | os.X_OK, effective_ids=True)


def _private_temporary() -> Path:
    """Return a temporary directory that only this user can write to: its files are executed."""
    directory = Path(tempfile.gettempdir(), f"nfvportal-kernels-{os.geteuid()}")
    try:
        directory.mkdir(mode=0o700)
    except FileExistsError:
        found = directory.lstat()
        if not stat.S_ISDIR(found.st_mode) or found.st_uid != os.geteuid() or found.st_mode & 0o077:
            return Path(tempfile.mkdtemp(prefix="nfvportal-kernels-"))
    return directory
