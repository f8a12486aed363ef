"""The CPU that LLVM generates code for. It is part of every cache key."""

import os
import subprocess
import sys
from contextlib import suppress
from pathlib import Path


def host_cpu() -> list[str]:
    """Return LLVM's name of this CPU and its features.

    A library cannot be unloaded, so a process that has not loaded LLVM leaves the query to a short-lived child.
    """
    if "llvmlite.binding" not in sys.modules:
        search_path = os.pathsep.join(str(Path(entry).absolute()) for entry in sys.path)
        with suppress(
            OSError, subprocess.CalledProcessError
        ):  # a confined process may be unable to start one
            return subprocess.check_output(
                [sys.executable, "-P", "-m", __name__],
                env={**os.environ, "PYTHONPATH": search_path},
                stdin=subprocess.DEVNULL,
                text=True,
            ).splitlines()
    return _query_llvm()


def _query_llvm() -> list[str]:
    import llvmlite.binding as llvm

    return [llvm.get_host_cpu_name(), llvm.get_host_cpu_features().flatten()]


if __name__ == "__main__":
    print(*_query_llvm(), sep="\n")
