"""Keys and files of the kernel cache.

A key covers the content of the sources, the compiler and the CPU, but no path and no modification time. Installations
of the same sources can therefore share one cache.
"""

import hashlib
import os
import sys
from contextlib import suppress
from functools import cache
from importlib.util import find_spec
from pathlib import Path
from typing import Final
from uuid import uuid4

import llvmlite

from nfvportal.datapath.plane.jit.directory import cache_directory
from nfvportal.datapath.plane.jit.host_cpu import host_cpu
from nfvportal.datapath.plane.sources import source_digest

# During an update or a rollback two versions use the cache.
VERSIONS_MAX: Final = 4
# The files of the pipeline that decide what machine code is generated.
_COMPILER: Final = [str(Path(__file__).with_name(name)) for name in ("compiler.py", "kernels.py")]


def cache_path(name: str, digest: str, suffix: str) -> Path:
    """Return the file of a kernel or a kernel set.

    Args:
        name: its dotted name.
        digest: ``source_digest`` of its module.
    """
    key = hashlib.sha256((digest + _toolchain()).encode()).hexdigest()
    return cache_directory() / f"{name}-{key[:16]}{suffix}"


def store(path: Path, content: bytes) -> None:
    """Write a file of ``cache_path`` atomically, and delete its oldest other versions."""
    path.parent.mkdir(parents=True, exist_ok=True)
    unfinished = path.with_name(f"{uuid4().hex}.tmp")
    try:
        unfinished.write_bytes(content)
        unfinished.replace(path)
    finally:
        unfinished.unlink(missing_ok=True)
    with suppress(FileNotFoundError):  # another process prunes too
        versions = path.parent.glob(f"{path.stem.rpartition('-')[0]}-*{path.suffix}")
        for old in sorted(versions, key=os.path.getmtime)[:-VERSIONS_MAX]:
            old.unlink()


@cache
def _toolchain() -> str:
    """Return what machine code depends on apart from its sources, without importing numba."""
    numba = find_spec("numba")
    numba_version = (
        source_digest(str(Path(numba.origin).with_name("_version.py"))) if numba and numba.origin else ""
    )
    cpu = host_cpu()
    return "\n".join((*map(source_digest, _COMPILER), sys.version, numba_version, llvmlite.__version__, *cpu))
