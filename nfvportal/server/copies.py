"""Processes that begin as copies of one that has loaded the portal.

Loading takes seconds of processor time, and at the start of a portal half a dozen processes would do it side by side.
``prepare`` does it for all. What starts again later loads the code of that day.
"""

import gc
import json
import os
import runpy
import signal
import sys
import time
from collections.abc import Sequence
from importlib import import_module
from pathlib import Path
from typing import NamedTuple

from setproctitle import setproctitle

from nfvportal.server.tether import tether

LOADED = (
    "nfvportal.asgi", "nfvportal.urls", "uvicorn.main", "celery.bin.celery", "celery.worker.worker",
    "celery.concurrency.prefork", "celery.apps.worker", "celery.worker.consumer", "kombu.transport.redis",
)  # fmt: skip


class CopySpec(NamedTuple):
    """A process to start: ``argv`` is ``python -m module argument...``; ``fds`` are the descriptors it keeps."""

    argv: Sequence[str]
    fds: Sequence[int]
    log: str


def portal_load() -> None:
    """Import what the processes of a portal need."""
    for name in LOADED:
        import_module(name)
    import_module("nfvportal.celery").app.loader.import_default_modules()


def copies_make(specs: Sequence[CopySpec], answer_fd: int) -> None:
    """Start a copy of this process for each spec; write their process ids, then a line end.

    A copy is the child of our parent, who can wait for it: the process between the two has ended when the line does.
    In a copy this function ends with the program.
    """
    supervisor = os.getppid()
    gc.collect()
    gc.freeze()  # what never changes stays in memory that all share
    for spec in specs:
        if between := os.fork():
            os.waitpid(between, 0)
            continue
        between = os.getpid()
        if copy := os.fork():
            os.write(answer_fd, b"%d " % copy)
            os._exit(0)
        os.close(answer_fd)
        for fd in {fd for other in specs for fd in other.fds}.difference(spec.fds):
            os.close(fd)
        while os.getppid() == between:
            time.sleep(0.001)
        tether(signal.SIGKILL)()
        if os.getppid() != supervisor:
            os._exit(1)
        _run(spec)
    os.write(answer_fd, b"\n")


def _run(spec: CopySpec) -> None:
    """Be the process that was asked for."""
    os.setsid()
    with Path(os.devnull).open("rb") as nothing, Path(spec.log).open("ab") as log:
        for source, target in ((nothing, 0), (log, 1), (log, 2)):
            os.dup2(source.fileno(), target)
    setproctitle(" ".join(spec.argv))
    _, _, module, *arguments = spec.argv
    sys.argv = [module, *arguments]
    runpy.run_module(module, run_name="__main__", alter_sys=True)
    sys.exit()


def specs_read(text: str) -> list[CopySpec]:
    """Return the specs that the supervisor gave as JSON."""
    return [CopySpec(*row) for row in json.loads(text)]
