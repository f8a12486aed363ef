"""Role ``cluster.p4``: keeps a BMv2 switch running and programmed, and reports whether it assists each cluster."""

import asyncio
import logging
import time
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final

from apps.cluster.agent.switches.bmv2 import TOOLS, Bmv2
from apps.cluster.formats.p4 import P4Spec, parse_p4_spec
from nfvportal.agent.role import RoleContext
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.commands import ProgramMissingError, find_program

logger = logging.getLogger(__name__)
WATCH_EVERY_S: Final = 0.5
REPORT_EVERY_S: Final = 3.0


class P4Switch:
    """The role; see ``nfvportal.agent.role.LastingRole`` and ``VerifyingRole``."""

    def __init__(self, context: RoleContext) -> None:
        self._context = context
        self._switch = Bmv2(context.state_dir.resolve())
        self._spec: P4Spec | None = None
        self._fault = ""
        self._probes: dict[str, int] = {}  # token -> its counter at the last report
        self._closing = asyncio.Event()
        self._task: asyncio.Task[None] | None = None

    async def apply(self, spec: Mapping[str, Any]) -> None:
        """Compile the program, start the switch and load its entries.

        Raises:
            InvalidInputError: a field is invalid, a tool is missing, or the switch does not work.
        """
        wanted = parse_p4_spec(spec)
        for name, project in TOOLS.items():
            try:
                find_program(name)
            except ProgramMissingError as error:
                raise InvalidInputError(
                    "", f"{name} is not on the agent's PATH: install {project}"
                ) from error
        await self.close()
        self._spec, self._closing = wanted, asyncio.Event()
        await asyncio.to_thread(self._step, wanted)
        self._task = asyncio.create_task(self._run(wanted))
        self.verify_applied()

    def verify_applied(self) -> None:
        """Raise the cause if the switch does not work."""
        if self._fault:
            raise InvalidInputError("", self._fault)

    def snapshot(self) -> Mapping[str, object]:
        """Return the ports; the state of each cluster is sent as samples."""
        return {"ports": list(self._spec.ports) if self._spec else []}

    async def withdraw(self) -> None:
        """Stop the switch."""
        await self.close()
        await asyncio.to_thread(self._switch.stop)

    async def close(self) -> None:
        """Stop supervising, after the current step: a cancelled one could still start the switch from its thread."""
        self._closing.set()
        if self._task is not None:
            await self._task

    async def _run(self, spec: P4Spec) -> None:
        due_s = time.monotonic() + REPORT_EVERY_S
        while not self._closing.is_set():
            if time.monotonic() >= due_s or not (self._fault or self._switch.process.pid()):
                await asyncio.to_thread(self._step, spec)
                due_s = time.monotonic() + REPORT_EVERY_S
            with suppress(TimeoutError):
                async with asyncio.timeout(WATCH_EVERY_S):
                    await self._closing.wait()

    def _step(self, spec: P4Spec) -> None:
        try:
            self._switch.compile()
            self._switch.reconcile(spec)
            counters, self._fault = self._switch.counters(spec), ""
        except (OSError, InvalidInputError) as error:
            logger.warning("the P4 switch does not work: %s", error)
            counters, self._fault = [{} for _ in spec.clusters], str(error)
        missing = ", ".join(self._switch.missing_ports)
        detail = self._fault or (missing and f"it runs without {missing}: the device has no such interface")
        previous, self._probes = self._probes, {}
        for cluster, values in zip(spec.clusters, counters, strict=True):
            probes = self._probes[cluster.token] = values.pop("probes", 0)
            # A leader probes several times per second, also while no client writes.
            state = "assisting" if probes not in (0, previous.get(cluster.token)) else "forwarding"
            row = {
                "at_s": time.time(),
                "token": cluster.token,
                "state": "failed" if self._fault else state,
                "detail": detail,
                "counters": values,
            }
            self._context.sample({name: [value] for name, value in row.items()})
