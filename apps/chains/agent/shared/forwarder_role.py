"""What the roles of chains share: each keeps a forwarder, tells it what to do, and passes on what it says."""

import asyncio
import contextlib
import json
import logging
import socket
import sys
from collections.abc import Mapping
from importlib.util import find_spec
from typing import Any, Final

from apps.chains.agent.shared.local_fabric import LocalFabric, local_fabric_of
from apps.chains.agent.shared.priority import match_tunnel_priority
from nfvportal.agent.role import RoleContext, end_task
from nfvportal.lib.errors import InvalidInputError
from nfvportal.linux.commands import at_normal_priority
from nfvportal.plane.sources import child_environment

logger = logging.getLogger(__name__)
APPLY_WITHIN_S: Final = 20.0
# On a machine's first start it makes its loops.
START_WITHIN_S: Final = 180.0
END_WITHIN_S: Final = 2.0
RESTART_PAUSE_S: Final = 0.5
LINE_MAX: Final = 1 << 24


class PlaneRole:
    """A role with one forwarder; a new one takes its place when it dies, and gets the last spec.

    Args:
        kind: ``server`` or ``classifier``.
        name: this device in operator tables.
        context: of the role.
    """

    def __init__(self, kind: str, name: str, context: RoleContext) -> None:
        self.state: dict[str, Any] = {}
        self._kind = kind
        self._name = name
        self._context = context
        self._spec: Mapping[str, Any] | None = None
        self._local_fabric: LocalFabric | None = None
        self._reported_mac = ""
        self._number = 0
        self._answers: dict[int, asyncio.Future[list[str] | None]] = {}
        self._process: asyncio.subprocess.Process | None = None
        self._writer: asyncio.StreamWriter | None = None
        self._keeper: asyncio.Task[None] | None = None
        self._is_up = asyncio.Event()

    async def apply(self, spec: Mapping[str, Any]) -> None:
        """Make the forwarder follow a spec.

        Raises:
            InvalidInputError: it refused; field and limit are its own. Or this device has no numba.
            TimeoutError: it did not answer.
        """
        if find_spec("numba") is None:
            raise InvalidInputError("", "numba is not installed on this device")
        await self._use_local_fabric(local_fabric_of(spec))
        if self._keeper is None:
            self._keeper = asyncio.create_task(self._keep(), name=f"chains {self._kind}")
        await self._send(spec)
        self._report_state()

    async def _send(self, spec: Mapping[str, Any]) -> None:
        """Give the forwarder a spec, which a restarted one will get again."""
        async with asyncio.timeout(START_WITHIN_S):
            await self._is_up.wait()
        async with asyncio.timeout(APPLY_WITHIN_S):
            error = await self._ask(spec)
        if error is not None:
            raise InvalidInputError(error[0], error[1])
        self._spec = spec

    def _report_state(self) -> None:
        """Send the state; the portal gives a changed MAC address to the other devices."""
        self._reported_mac = self.state.get("mac", "")
        self._context.emit(f"chains.{self._kind}.state", self.state)

    def snapshot(self) -> Mapping[str, object]:
        """Return epochs, counters and network functions as the forwarder last told."""
        return self.state

    async def withdraw(self) -> None:
        """Delete the interfaces that joined classifier and server on this device."""
        await self._use_local_fabric(None)

    async def close(self) -> None:
        """End the process and everything it started."""
        await end_task(self._keeper)
        self._keeper = None

    async def _use_local_fabric(self, wanted: LocalFabric | None) -> None:
        before, self._local_fabric = self._local_fabric, wanted
        if wanted is not None:
            await asyncio.to_thread(wanted.ensure)
        elif before is not None:
            await asyncio.to_thread(before.remove)

    async def _repair_local_fabric(self) -> None:
        if self._local_fabric is not None and not self._local_fabric.is_present:
            with contextlib.suppress(InvalidInputError):  # its parent is missing; the next report tries again
                await asyncio.to_thread(self._local_fabric.ensure)

    async def _ask(self, spec: Mapping[str, Any]) -> list[str] | None:
        assert self._writer is not None
        self._number += 1
        answer: asyncio.Future[list[str] | None] = asyncio.get_running_loop().create_future()
        self._answers[self._number] = answer
        line = json.dumps({"spec": spec, "number": self._number}).encode() + b"\n"
        try:
            self._writer.write(line)
            await self._writer.drain()
            return await answer
        finally:
            self._answers.pop(self._number, None)

    async def _keep(self) -> None:
        while True:
            try:
                await self._run_once()
            except OSError as error:
                logger.warning("the forwarder could not start: %s", error)
            self._is_up.clear()
            for answer in self._answers.values():
                if not answer.done():
                    answer.set_exception(
                        InvalidInputError("", "the forwarder exited while applying the configuration")
                    )
            self._context.emit("chains.forwarder_restarted", {"kind": self._kind})
            await asyncio.sleep(RESTART_PAUSE_S)

    async def _run_once(self) -> None:
        ours, theirs = socket.socketpair()
        with theirs:
            argv = at_normal_priority(
                sys.executable, "-m", "apps.chains.agent.forwarder", self._kind, self._name
            )
            self._process = await asyncio.create_subprocess_exec(
                *argv, str(theirs.fileno()), pass_fds=(theirs.fileno(),), env=child_environment()
            )
        reader, self._writer = await asyncio.open_connection(sock=ours, limit=LINE_MAX)
        again = asyncio.create_task(self._apply_again()) if self._spec is not None else None
        try:
            while line := await reader.readline():
                self._is_up.set()
                message = json.loads(line)
                self._take(message)
                if "state" in message:
                    match_tunnel_priority(self._process.pid)
                    await self._repair_local_fabric()
        finally:
            if again is not None:
                again.cancel()
            self._writer.close()
            await self._end()

    async def _apply_again(self) -> None:
        assert self._spec is not None
        if error := await self._ask(self._spec):
            logger.warning("the restarted forwarder rejected the last configuration: %s", error)

    async def _end(self) -> None:
        """Wait until the process ends, since its socket is closed; end it if it does not."""
        assert self._process is not None
        try:
            async with asyncio.timeout(END_WITHIN_S):
                await self._process.wait()
        except TimeoutError:
            logger.warning("the forwarder did not exit within %g s", END_WITHIN_S)
        finally:
            with contextlib.suppress(ProcessLookupError):
                self._process.kill()
            await self._process.wait()

    def _take(self, message: dict[str, Any]) -> None:
        if "applied" in message:
            answer = self._answers.get(message["applied"])
            if answer is not None and not answer.done():
                answer.set_result(message["error"])
        elif "state" in message:
            self.state = message["state"]
            if self.state.get("fabric") and self._reported_mac not in ("", self.state["mac"]):
                self._report_state()
        elif "samples" in message:
            self._context.sample(message["samples"])
        elif "event" in message:
            self._context.emit(f"chains.{message['event']}", message["data"])
