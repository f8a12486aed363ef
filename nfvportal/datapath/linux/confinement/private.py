"""Keeps the agent's token and state out of a confined process's reach, also if it may read a folder around them."""

import contextlib
import os
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

# The agent sets it for all that it starts.
VARIABLE: Final = "NFV_PRIVATE_PATHS"


def keep_private(paths: Iterable[Path]) -> None:
    """Hide these files and folders from every process that this one or a descendant confines."""
    os.environ[VARIABLE] = "\n".join(str(path.resolve()) for path in paths)


def private_paths() -> list[str]:
    """Return what ``keep_private`` has named."""
    return os.environ.get(VARIABLE, "").splitlines()


def without_private(paths: Iterable[str]) -> Iterator[str]:
    """Yield the paths, but for a folder around a private one its other entries: Landlock cannot make exceptions.

    What is named inside a private folder stays, such as the directory of one etcd member.
    """
    private = list(map(Path, private_paths()))
    for path in paths:
        yield from _around(Path(os.path.realpath(path)), private)


def _around(path: Path, private: list[Path]) -> Iterator[str]:
    if not any(one.is_relative_to(path) for one in private):
        yield str(path)
    elif path not in private:
        with contextlib.suppress(OSError):
            for entry in path.iterdir():
                if not entry.is_symlink():
                    yield from _around(entry, private)
