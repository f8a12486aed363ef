"""The agent's side of one forwarder process, which it has started or which an earlier run of the agent left behind.

The role's state folder has the forwarder's listening socket, a note of its process ID and code, and the NFs' tables as
the last forwarder left them.
"""

import asyncio
import contextlib
import json
import logging
import os
import signal
import socket
import sys
from pathlib import Path
from typing import Any, Final, Self

from nfvportal.agent.files import read_json, replace_json
from nfvportal.agent.updates import running_sha256
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.detached import DetachedProcess, socket_address
from nfvportal.datapath.plane.sources import child_environment, source_digest

logger = logging.getLogger(__name__)
MODULE: Final = "apps.chains.agent.forwarder"
END_WITHIN_S: Final = 5.0
# A forwarder waits this long for its agent to return, which may be slow on a small, busy machine.
LINGER_S: Final = 120.0
LINE_MAX: Final = 1 << 24
SOCKET, NOTE, TABLES = "forwarder.sock", "forwarder.json", "tables"
# The socket of a forwarder that the next agent is not to find yet.
_NEW_SOCKET: Final = "successor.sock"


def _code() -> str:
    """Return what identifies the code of a new forwarder."""
    source = Path(__file__).parents[1] / "forwarder.py"
    return f"{sys.executable} {sys.version} {running_sha256() or source_digest(str(source))}"


class ForwarderProcess:
    """``is_outdated``: whether it runs other code than a new one would."""

    def __init__(
        self,
        process: DetachedProcess,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        *,
        is_outdated: bool = False,
        folder: Path | None = None,
    ) -> None:
        self._folder = folder  # until it is published
        self.pid, self._process = process.pid, process
        self._is_ended = False
        self.is_outdated, self._reader, self._writer = is_outdated, reader, writer

    @classmethod
    async def start(cls, kind: str, name: str, folder: Path) -> Self:
        """Start a forwarder, which ends with this agent until ``publish``. Raises ``OSError``."""
        ours, theirs = socket.socketpair()
        reader, writer = await asyncio.open_connection(sock=ours, limit=LINE_MAX)
        with (
            theirs,
            socket.socket(socket.AF_UNIX) as listener,
            socket_address(folder / _NEW_SOCKET) as path,
            os.fdopen(os.open(folder / TABLES, os.O_RDWR | os.O_CREAT | os.O_APPEND, 0o600), "rb") as tables,
        ):
            (folder / _NEW_SOCKET).unlink(missing_ok=True)
            listener.bind(path)
            (folder / _NEW_SOCKET).chmod(0o600)
            listener.listen()
            passed = [each.fileno() for each in (theirs, listener, tables)]
            command = (sys.executable, "-m", MODULE, kind, name, *map(str, passed), str(folder))
            child = DetachedProcess.start(
                kind, command, own_session=False, pass_fds=passed, env=child_environment()
            )
        return cls(child, reader, writer, folder=folder)

    async def publish(self) -> None:
        """Let it outlive this agent, however that ends, as the one forwarder that the next agent finds."""
        folder, self._folder = self._folder, None
        if folder is None:
            return
        try:
            (folder / NOTE).unlink(missing_ok=True)
            (folder / _NEW_SOCKET).replace(folder / SOCKET)
            replace_json(folder / NOTE, {"pid": self.pid, "code": _code()})
        except OSError as error:  # unfound, it would work in parallel with the next one
            logger.warning("the forwarder will end with the agent: %s", error)
            return
        await self.send({"linger_s": LINGER_S})

    @classmethod
    async def find(cls, folder: Path) -> Self | None:
        """Connect to the forwarder of an earlier run of the agent, if it still waits."""
        try:
            note = read_json(folder / NOTE, {})
            with socket_address(folder / SOCKET) as path:
                reader, writer = await asyncio.open_unix_connection(path, limit=LINE_MAX)
            return cls(DetachedProcess(note["pid"]), reader, writer, is_outdated=note["code"] != _code())
        except (OSError, InvalidInputError, KeyError):
            return None

    async def receive(self) -> dict[str, Any] | None:
        """Return its next message; ``None`` once it has ended."""
        with contextlib.suppress(ConnectionError):
            if (line := await self._reader.readline()).endswith(b"\n"):
                return dict(json.loads(line))
        return None

    async def send(self, message: dict[str, Any]) -> None:
        """Send a message. If the forwarder has ended, ``receive`` tells."""
        with contextlib.suppress(ConnectionError):
            self._writer.write(json.dumps(message).encode() + b"\n")
            await self._writer.drain()

    async def detach(self) -> None:
        """Close the connection."""
        self._writer.close()
        with contextlib.suppress(ConnectionError, TimeoutError):
            async with asyncio.timeout(END_WITHIN_S):
                await self._writer.wait_closed()

    async def end(self) -> None:
        """Let it save its tables and exit; kill it if it does not."""
        if self._is_ended:
            return
        self._writer.transport.abort()
        self._process.send_signal(signal.SIGTERM)
        self._process.send_signal(signal.SIGCONT)
        try:
            if not await self.ends_within(END_WITHIN_S):
                logger.warning("the forwarder did not exit within %g s", END_WITHIN_S)
        finally:
            self._process.send_signal(signal.SIGKILL)
            self._is_ended = await self._process.ends_within(None)

    async def ends_within(self, duration_s: float) -> bool:
        """Wait, and return whether it has exited."""
        return await self._process.ends_within(duration_s)
