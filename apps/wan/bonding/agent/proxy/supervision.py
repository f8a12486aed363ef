"""Starts the proxy's process, and finds those that earlier runs of the agent left draining.

Each process listens on a Unix socket that is named after its ID.
"""

import asyncio
import contextlib
import json
import logging
import signal
import socket
import sys
from collections.abc import Callable, Collection, Mapping, Sequence
from pathlib import Path
from typing import Final

from apps.wan.bonding.agent.proxy.pinning import Start
from apps.wan.bonding.agent.proxy.process import MAX_LINE_BYTES, End, Fault, Order, Report
from apps.wan.lan.engine.values import is_proxy_subnet
from nfvportal.agent.role import end_task
from nfvportal.datapath.linux.detached import DetachedProcess, socket_address
from nfvportal.datapath.plane.sources import child_environment

logger = logging.getLogger(__name__)
RESTART_PAUSE_S: Final = 1.0
REPORT_AGAIN_S: Final = 10.0
EXIT_WITHIN_S: Final = 3.0
STARTING: Final = Fault("has not started", "process")


class ProxyProcesses:
    """For the event loop's thread.

    Args:
        report: takes the current process's number of connections for each site pair that it serves.
    """

    def __init__(self, folder: Path, report: Callable[[Mapping[str, int]], None]) -> None:
        self.ends: Sequence[End] = []
        self._folder, self._report_counts = folder, report
        self._lost: list[int] = []
        self._starts: dict[str, Start] = {}
        self._last_ends: dict[int, End] = {}  # also of the site pairs whose proxy is off by now
        # Of the current process: the lines that it was sent, and its last report.
        self._line_count, self._report = 0, Report(0, {}, {})
        self._awaited_count = 0  # up to the last line that may change the report
        self._stopped = STARTING
        self._current: asyncio.StreamWriter | None = None
        self._keeper: asyncio.Task[None] | None = None
        self._draining: dict[asyncio.Task[None], asyncio.StreamWriter] = {}
        self._has_searched = False

    @property
    def is_running(self) -> bool:
        """Whether any process may still have connections."""
        return bool(self._tasks)

    @property
    def former_ends(self) -> list[End]:
        """A branch's ends that are off, and may still have connections."""
        last = self._last_ends.values() if self.is_running else ()
        return [end for end in last if end.side == "a" and end not in self.ends]

    @property
    def faults(self) -> dict[int, Fault]:
        """Why the current process does not work for some site pairs, by their number."""
        if self._current is None or self._report.line_count < self._awaited_count:
            return {end.number: self._stopped for end in self.ends}
        return {int(number): Fault(*fault) for number, fault in self._report.faults.items()}

    async def follow(self, ends: Sequence[End], lost: Collection[int]) -> None:
        """Serve these ends, and reset the connections of the lost site pairs."""
        if not self._has_searched:
            await self._find_draining()
        if (ends, sorted(lost)) != (self.ends, self._lost):
            self._reset_moved(ends)
            self.ends, self._lost = ends, sorted(lost)
            self._send_ends()
            for writer in self._draining.values():
                _send(writer, {"lost": self._lost})
        if ends and (self._keeper is None or self._keeper.done()):
            self._keeper = asyncio.create_task(self._keep(), name="wan-proxy")

    def advise(self, starts: Mapping[int, Start]) -> None:
        """Tell the current process how transfers begin. Its last report stays valid."""
        before, self._starts = self._starts, {str(number): start for number, start in starts.items()}
        if self._current is not None and before != self._starts:
            _send(self._current, {"ends": self.ends, "starts": self._starts})
            self._line_count += 1

    async def abort(self) -> None:
        """End all processes, which resets their connections."""
        await self.follow([], ())
        for writer in filter(None, (self._current, *self._draining.values())):
            _send(writer, {"aborts": True})
        if self._tasks:
            await asyncio.wait(self._tasks, timeout=EXIT_WITHIN_S)
            await self.close()

    async def close(self) -> None:
        """Leave the processes to drain."""
        for task in self._tasks:
            await end_task(task)

    @property
    def _tasks(self) -> list[asyncio.Task[None]]:
        return [task for task in (self._keeper, *self._draining) if task and not task.done()]

    def _reset_moved(self, ends: Sequence[End]) -> None:
        """Reset the connections to a former address of the headquarters, which would hang once that is gone.

        A headquarters that gets an address for the proxy alone keeps its former one.
        """
        last = self._last_ends
        if moved := [
            end.number
            for end in ends
            if last.get(end.number, end).called_at[0] != end.called_at[0]
            and not is_proxy_subnet(f"{end.called_at[0]}/32")
        ]:
            self.reset({"lost": moved})
        last.update({end.number: end for end in ends})

    def reset(self, order: Order) -> None:
        """Have all processes reset some connections, once."""
        for writer in self._draining.values():
            _send(writer, order)
        if self._current is not None:
            _send(self._current, {**order, "ends": self.ends})
            self._line_count += 1
            self._awaited_count = self._line_count

    def _send_ends(self) -> None:
        if self._current is not None:
            _send(self._current, {"ends": self.ends, "starts": self._starts, "lost": self._lost})
            self._line_count += 1
            self._awaited_count = self._line_count

    async def _find_draining(self) -> None:
        self._has_searched = True
        for path in self._folder.glob("proxy-[0-9]*.sock"):
            try:
                with socket_address(path) as name:
                    reader, writer = await asyncio.open_unix_connection(name)
            except OSError:
                _clear(path)
            else:
                task = asyncio.create_task(_await_exit(path, reader, writer))
                self._draining[task] = writer
                task.add_done_callback(self._draining.pop)

    async def _keep(self) -> None:
        while self.ends:
            try:
                await self._run_once()
            except OSError as error:
                self._stopped = Fault(f"cannot start: {error}", "process")
            if self.ends:
                logger.warning("the TCP proxy %s; its connections were reset", self._stopped.words)
                await asyncio.sleep(RESTART_PAUSE_S)

    async def _run_once(self) -> None:
        process, path, link = _start(self._folder)
        reader, writer = await asyncio.open_unix_connection(sock=link, limit=MAX_LINE_BYTES)
        self._current, self._line_count, self._report = writer, 0, Report(0, {}, {})
        try:
            self._send_ends()
            with contextlib.suppress(ConnectionError):
                await self._read_reports(reader)
        finally:
            self._current = None
            writer.close()
            self._report_counts({})
        self._stopped = Fault(f"exited with status {await _status_of(process)}", "process")
        _clear(path)

    async def _read_reports(self, reader: asyncio.StreamReader) -> None:
        while True:
            with contextlib.suppress(TimeoutError):  # the portal may have missed the last counts
                async with asyncio.timeout(REPORT_AGAIN_S):
                    line = await reader.readline()
                if not line.endswith(b"\n"):
                    return
                self._report, self._stopped = Report(*json.loads(line)), STARTING
            self._report_counts(self._report.counts)


def _start(folder: Path) -> tuple[DetachedProcess, Path, socket.socket]:
    """Return a new process, its socket's path, and a connection to it."""
    program = (sys.executable, "-m", "apps.wan.bonding.agent.proxy.process")
    path = folder / "proxy-new.sock"
    path.unlink(missing_ok=True)
    with (
        socket.socket(socket.AF_UNIX) as listener,
        socket.socket(socket.AF_UNIX) as link,
        socket_address(path) as name,
    ):
        listener.bind(name)
        path.chmod(0o600)
        listener.listen()
        link.connect(name)
        process = DetachedProcess.start("proxy", program, stdin=listener.fileno(), env=child_environment())
        return process, path.replace(folder / f"proxy-{process.pid}.sock"), link.dup()


async def _status_of(process: DetachedProcess) -> int | None:
    if not await process.ends_within(EXIT_WITHIN_S):
        process.send_signal(signal.SIGKILL)
        await process.ends_within(None)
    return process.exit_status()


async def _await_exit(path: Path, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.closing(writer), contextlib.suppress(ConnectionError):
        while await reader.read(MAX_LINE_BYTES):
            pass
    await asyncio.sleep(RESTART_PAUSE_S)
    _clear(path)


def _clear(path: Path) -> None:
    """Remove what a process has left. After an update, which keeps the agent's ID, it is still our child."""
    path.unlink(missing_ok=True)
    with contextlib.suppress(OSError):
        DetachedProcess(int(path.stem.removeprefix("proxy-"))).has_ended()


def _send(writer: asyncio.StreamWriter, order: Order) -> None:
    writer.write(json.dumps(order).encode() + b"\n")
