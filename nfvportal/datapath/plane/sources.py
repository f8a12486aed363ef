"""What a piece of code consists of: its file, and all of ours that it imports."""

import hashlib
import os
import re
from functools import cache
from pathlib import Path
from typing import Any, Final

_ROOT: Final = Path(__file__).parents[3]  # of a checkout, or an agent's archive
_LOADER: Final[Any] = __spec__.loader  # reads files of either
_IMPORT: Final = re.compile(r"^from (\w[\w.]*) import (\([^)]*\)|.*)", re.MULTILINE)


def child_environment() -> dict[str, str]:
    """Return the environment in which ``python -m`` finds our modules, whether they lie in a folder or an archive."""
    return {**os.environ, "PYTHONPATH": str(_ROOT)}


@cache
def source_digest(path: str) -> str:
    """Return a digest of a source file and of all files of ours that it imports, directly or not."""
    digests: dict[str, str] = {}
    wanted = [path]
    while wanted:
        if (one := wanted.pop()) not in digests:
            digests[one], imported = _read(one)
            wanted += imported
    return hashlib.sha256("".join(sorted(digests.values())).encode()).hexdigest()


@cache
def _read(path: str) -> tuple[str, tuple[str, ...]]:
    """Return the digest of a file and the files that it may import; nothing of one that is not there."""
    try:
        content: bytes = (
            _LOADER.get_data(path) if Path(path).is_relative_to(_ROOT) else Path(path).read_bytes()
        )
    except OSError:
        return "", ()
    imported = []
    for module, names in _IMPORT.findall(content.decode()):
        root = _root_of(module.partition(".")[0], Path(path))
        # The JIT pipeline adds its own part to each key.
        if root is None or module.startswith("nfvportal.datapath.plane.jit"):
            continue
        place = f"{root}/{module.replace('.', '/')}"
        # What is imported from a package may be a module.
        imported += [f"{place}.py", *(f"{place}/{name}.py" for name in re.findall(r"\w+", names))]
    return hashlib.sha256(content).hexdigest(), tuple(imported)


def _root_of(package: str, importer: Path) -> Path | None:
    """Return the directory that holds a top-level package of the project or of the importing plugin, else ``None``."""
    if package in ("apps", "nfvportal"):
        return _ROOT
    return next((folder.parent for folder in importer.parents if folder.name == package), None)
