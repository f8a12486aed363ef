"""What the roles of chains share: each keeps a forwarder, tells it what to do, and passes on what it says.

A forwarder keeps working when its agent restarts or crashes, and the next agent adopts it. After an update, the old
one works until a new one has started its programs; that then takes over its tables. Until then, only the old one
outlives the agent.
"""

import asyncio
import contextlib
import logging
from collections.abc import Mapping
from importlib.util import find_spec
from typing import Any, Final

from apps.chains.agent.shared.forwarder_process import TABLES, ForwarderProcess
from apps.chains.agent.shared.local_fabric import LocalFabric, local_fabric_of
from apps.chains.agent.shared.priority import match_tunnel_priority
from nfvportal.agent.role import RoleContext, end_task
from nfvportal.common.errors import InvalidInputError

logger = logging.getLogger(__name__)
APPLY_WITHIN_S: Final = 20.0
# On a machine's first start it makes its loops.
START_WITHIN_S: Final = 180.0
# A forwarder that takes longer is ended, and the agent's own start keeps a slow machine busy.
RESUME_WITHIN_S: Final = 10.0
RESTART_PAUSE_S = GROUP_STOP_S = 0.5


class PlaneRole:
    """A role with one forwarder; a new one takes its place when it dies, and gets the last spec.

    Args:
        kind: ``server`` or ``classifier``.
        name: this device in operator tables.
        context: of the role.
        is_trial: the forwarder only measures, so it ends with this process.
    """

    def __init__(self, kind: str, name: str, context: RoleContext, *, is_trial: bool = False) -> None:
        self._is_trial = is_trial
        self.state: dict[str, Any] = {}
        self._kind = kind
        self._name = name
        self._context = context
        self._spec: Mapping[str, Any] | None = None
        self._local_fabric: LocalFabric | None = None
        self._reported_mac = ""
        self._number = 0
        self._answers: dict[int, asyncio.Future[list[str] | None]] = {}
        self._process: ForwarderProcess | None = None
        # The forwarder of an older version, until it is replaced, and the task that reads its messages.
        self._outdated: tuple[ForwarderProcess, asyncio.Task[None]] | None = None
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
        await self._resume()
        if self._keeper is None:
            self._keeper = asyncio.create_task(self._keep(), name=f"chains {self._kind}")
        try:
            await self._send(spec)
        except TimeoutError:
            raise TimeoutError(
                "the forwarder has not responded yet; its first start compiles packet code"
            ) from None
        self._report_state()

    async def _resume(self) -> bool:
        """Adopt the forwarder of the agent's last run; return whether this call found one with paths."""
        if (
            self._keeper
            or self._outdated
            or not (found := await ForwarderProcess.find(self._context.state_dir))
        ):
            return False
        message = None
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(RESUME_WITHIN_S):
                message = await found.receive()
        if message is None:
            await found.end()
            return False
        self._take(message)
        if found.is_outdated:
            self._outdated = found, asyncio.create_task(self._follow_outdated(found))
        else:
            self._process = found
            self._is_up.set()
            self._keeper = asyncio.create_task(self._keep(), name=f"chains {self._kind}")
        return bool(self.state.get("epochs"))

    async def _follow_outdated(self, process: ForwarderProcess) -> None:
        while (message := await process.receive()) is not None:
            self._take(message)

    async def _end_outdated(self) -> None:
        if self._outdated:
            await end_task(self._outdated[1])
            await self._outdated[0].end()
            self._outdated = None

    async def _send(self, spec: Mapping[str, Any]) -> None:
        """Give the forwarder a spec, which a restarted one will get again."""
        async with asyncio.timeout(START_WITHIN_S):
            await self._is_up.wait()
        if self._outdated:
            if error := await self._ask(spec, is_rehearsal=True):
                raise InvalidInputError(error[0], error[1])
            await self._end_outdated()
            if self._process:
                await self._process.publish()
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
        await self._end_forwarder()
        (self._context.state_dir / TABLES).unlink(missing_ok=True)
        await self._use_local_fabric(None)

    async def detach(self, *, is_certain: bool) -> None:
        """Leave the forwarder running for the next agent."""
        await end_task(self._keeper)
        self._keeper = None
        working = self._process
        if self._outdated:
            working, reading = self._outdated
            await end_task(reading)
            await self._end_process()
        if working and self.state.get("epochs"):
            await working.detach()
            # The signal that stops the agent may have gone to its whole process group.
            if is_certain or not await working.ends_within(GROUP_STOP_S):
                return
        await self._end_forwarder()

    async def close(self) -> None:
        """End the process and everything it started."""
        await self._end_forwarder()

    async def _end_forwarder(self) -> None:
        if not self._process:
            await self._resume()
        await self._end_outdated()
        await end_task(self._keeper)
        self._keeper = None
        await self._end_process()

    async def _end_process(self) -> None:
        self._is_up.clear()
        if self._process:
            await self._process.end()
            self._process = None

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

    async def _ask(self, spec: Mapping[str, Any], *, is_rehearsal: bool = False) -> list[str] | None:
        assert self._process is not None
        number = self._number = self._number + 1
        self._answers[number] = asyncio.get_running_loop().create_future()
        try:
            await self._process.send({"spec": spec, "number": number, "is_rehearsal": is_rehearsal})
            return await self._answers[number]
        finally:
            del self._answers[number]

    async def _keep(self) -> None:
        while True:
            try:
                await self._run_once()
            except OSError as error:
                logger.warning("the forwarder could not start: %s", error)
            await self._end_process()
            for answer in self._answers.values():
                if not answer.done():
                    answer.set_exception(
                        InvalidInputError("", "the forwarder exited while applying the configuration")
                    )
            self._context.emit("chains.forwarder_restarted", {"kind": self._kind})
            await asyncio.sleep(RESTART_PAUSE_S)

    async def _run_once(self) -> None:
        process = self._process = self._process or await ForwarderProcess.start(
            self._kind, self._name, self._context.state_dir
        )
        if not (self._outdated or self._is_trial):
            await process.publish()
        again = asyncio.create_task(self._apply_again()) if self._spec is not None else None
        try:
            while (message := await process.receive()) is not None:
                self._is_up.set()
                if "state" in message and self._outdated:
                    continue
                self._take(message)
                if "state" in message:
                    match_tunnel_priority(process.pid)
                    await self._repair_local_fabric()
        finally:
            if again is not None:
                again.cancel()

    async def _apply_again(self) -> None:
        assert self._spec is not None
        if error := await self._ask(self._spec):
            logger.warning("the restarted forwarder rejected the last configuration: %s", error)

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
