"""Runs a sensor or a collector in a confined process, so that the agent parses no packet and imports no decoder.

The process gets its spec as an argument, and stops when its input ends. It writes JSON lines, each with one of the keys
``error``, ``state``, ``event`` and ``samples``.
"""

import asyncio
import contextlib
import json
import logging
import signal
import sys
import threading
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Final, Protocol

from apps.mptcp import engine
from nfvportal.agent.role import RoleContext, end_task
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.commands import at_normal_priority
from nfvportal.datapath.linux.confinement import Confinement
from nfvportal.datapath.linux.descriptors import readable
from nfvportal.datapath.linux.mapped_files import release_startup_memory
from nfvportal.datapath.plane.jit.directory import cache_directory
from nfvportal.datapath.plane.sources import child_environment

logger = logging.getLogger(__name__)
COMPILED_EVERY_S, STATE_EVERY_S, RESTART_PAUSE_S, END_WITHIN_S = 0.5, 0.25, 1.0, 5.0
LINE_BYTES_MAX: Final = 1 << 20
Process = asyncio.subprocess.Process


class Worker(Protocol):
    """A thread that takes packets."""

    @property
    def is_alive(self) -> bool:
        """Whether it still runs."""

    def state(self) -> Mapping[str, object]:
        """Return what it does, and what it has counted."""

    def stop(self) -> None:
        """Send the rest, and end."""


class SourceRole:
    """Keeps the process of a spec running; see ``nfvportal.agent.role.Role``.

    Args:
        module: the program of the process; it calls ``serve_source``.
        parse: checks a spec; returns ``None`` for one that stops the role.
        idle: the state without a process.

    Raises:
        ModuleNotFoundError: a library that the process needs is not installed.
    """

    def __init__(
        self,
        context: RoleContext,
        module: str,
        parse: Callable[[Mapping[str, Any]], object],
        idle: Mapping[str, object],
    ) -> None:
        for library in ("numpy", "numba", "llvmlite"):
            if find_spec(library) is None:
                raise ModuleNotFoundError(f"No module named {library!r}", name=library)
        self._context, self._module, self._parse = context, module, parse
        self._state = self._idle = idle
        self._running: object = None
        self._process: Process | None = None
        self._keeper: asyncio.Task[None] | None = None

    async def apply(self, spec: Mapping[str, Any]) -> None:
        """Follow a spec. Raises ``InvalidInputError`` if it is not valid, or its source cannot be opened."""
        if (wanted := self._parse(spec)) == self._running:
            return
        await self.close()
        if wanted is None:
            return
        await self._start(spec)
        self._running, self._keeper = wanted, asyncio.create_task(self._keep(spec))

    def snapshot(self) -> Mapping[str, object]:
        """Return the state that the process reported last."""
        return self._state

    async def close(self) -> None:
        """Stop the process, and pass on its last records."""
        await end_task(self._keeper)
        await self._end()
        self._running = self._keeper = None

    async def _start(self, spec: Mapping[str, Any]) -> None:
        self._process = await asyncio.create_subprocess_exec(
            *at_normal_priority(sys.executable, "-P", "-m", self._module, json.dumps(spec)),
            stdin=asyncio.subprocess.PIPE, stdout=asyncio.subprocess.PIPE, env=child_environment(),
            limit=LINE_BYTES_MAX,
        )  # fmt: skip
        try:
            while self._state is self._idle:
                if not await self._take_line():
                    raise InvalidInputError("", "its process exited at the start; see the agent's log")
        except BaseException:
            await self._end()
            raise

    async def _keep(self, spec: Mapping[str, Any]) -> None:
        while True:
            try:
                if self._process is None:
                    await self._start(spec)
                while await self._take_line():
                    pass
                logger.warning("the process of %s exited, and is restarted", self._context.role)
            except (OSError, ValueError, TypeError) as error:
                logger.warning("the process of %s is restarted: %s", self._context.role, error)
            await self._end()
            await asyncio.sleep(RESTART_PAUSE_S)

    async def _take_line(self) -> bool:
        """Act on the next line; return false if there is none."""
        assert self._process is not None
        assert self._process.stdout is not None
        if not (line := await self._process.stdout.readline()):
            return False
        match json.loads(line):
            case {"error": [field, limit]}:
                raise InvalidInputError(field, limit)
            case {"state": dict(state)}:
                self._state = state
            case {"event": [str(name), dict(data)]}:
                self._context.emit(name, data)
            case {"samples": dict(columns)}:
                self._context.sample(columns)
        return True

    async def _end(self) -> None:
        if (process := self._process) is None:
            return
        assert process.stdin is not None
        process.stdin.close()
        try:
            with contextlib.suppress(TimeoutError, ValueError, TypeError):
                async with asyncio.timeout(END_WITHIN_S):
                    while await self._take_line():
                        pass
                    await process.wait()
        finally:
            with contextlib.suppress(ProcessLookupError):
                process.kill()
            self._process, self._state = None, self._idle


class _Output:
    """The ``RoleContext`` inside the process."""

    device, role, state_dir = "", "", Path()

    def __init__(self) -> None:
        self._lock = threading.Lock()

    def emit(self, event: str, data: Mapping[str, object], at_s: float | None = None) -> None:
        self.write(event=[event, data])

    def sample(self, columns: Mapping[str, Sequence[object]]) -> None:
        self.write(samples=columns)

    def write(self, **message: object) -> None:
        # If the agent is gone, the input has ended too.
        with self._lock, contextlib.suppress(BrokenPipeError):
            print(json.dumps(message), flush=True)


def serve_source(
    open_source: Callable[[Mapping[str, Any]], Callable[[RoleContext], Worker]], confinement: Confinement
) -> None:
    """Be the process of a ``SourceRole``.

    Args:
        open_source: opens the sockets of a spec, still as root, and returns what starts the worker.
    """
    from nfvportal.datapath.plane.jit.builds import (
        is_ready,
    )  # imports llvmlite, which may be missing in the agent

    signal.signal(signal.SIGINT, signal.SIG_IGN)
    while not is_ready(engine.KERNEL_SET):  # another process compiles the decoders
        if readable([sys.stdin.fileno()], COMPILED_EVERY_S):
            return
    output = _Output()
    try:
        start = open_source(json.loads(sys.argv[1]))
    except InvalidInputError as error:
        output.write(error=[error.field, error.limit])
        return
    release_startup_memory()
    replace(confinement, reads=(str(cache_directory()),)).apply()
    worker, reported = start(output), None
    while worker.is_alive:
        if (state := worker.state()) != reported:
            output.write(state=(reported := state))
        if readable([sys.stdin.fileno()], STATE_EVERY_S):
            break
    worker.stop()
