"""The export of logs and of flows, as parts of a gateway. Both work without the portal."""

import asyncio
import contextlib
import socket
import time
import zlib
from collections import ChainMap
from collections.abc import Coroutine, Mapping
from pathlib import Path
from typing import Any, ClassVar, Final

from apps.wan.diagnostics.engine.diagnosis import Result
from apps.wan.export.agent import flows
from apps.wan.export.agent.denials import Denials
from apps.wan.export.agent.paths import Collector, connection_to
from apps.wan.shared.agent.part import GatewayState, Part
from apps.wan.zones.engine.rules import PRESET_DENIALS, rule_key
from nfvportal.agent import syslog_client
from nfvportal.agent.log_spool import LOST, RECORDS_PER_S, LogSpool, records_in
from nfvportal.agent.role import RoleContext, end_task
from nfvportal.common.export import syslog
from nfvportal.common.export.ipfix import IpfixWriter
from nfvportal.datapath.linux.nftables import NftTable

READ_EVERY_S, SEND_EVERY_S = 0.1, 3.0
# While the server fails, records gather in segments of this size.
SEGMENT_BYTES: Final = 1_000_000
FAULT_AFTER_S = REPORT_LOSSES_EVERY_S = 300.0


class _ExportPart(Part):
    """Sends in the background, and reports how that goes.

    Attributes:
        records: what it sends, in words.
    """

    is_site_wide = True
    records: ClassVar[str]

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._tasks: list[asyncio.Task[None]] = []
        self._report: Mapping[str, Any] = {}
        self._worked_s = self._reported_s = time.monotonic()

    def report(self) -> Mapping[str, object]:
        """Return the result of the last attempt, and the records that were lost since the agent started."""
        return {self.name: [self._report]} if self._report else {}

    async def close(self) -> None:
        """Stop sending."""
        for task in self._tasks:
            await end_task(task)
        self._tasks = []

    def _start(self, *loops: Coroutine[None, None, None]) -> None:
        self._tasks = [asyncio.create_task(each, name=f"wan-{self.name}") for each in loops]
        self._worked_s = time.monotonic()

    def _note(self, problem: str, lost_count: int) -> None:
        before, now_s = self._report, time.monotonic()
        self._report = {"name": self.name, "problem": problem[:300], "lost_count": lost_count}
        if not problem:
            self._worked_s = now_s
        is_due = not before.get("lost_count") or now_s > self._reported_s + REPORT_LOSSES_EVERY_S
        if before.get("problem") != self._report["problem"] or (before != self._report and is_due):
            self._reported_s = now_s
            self.state.report_soon()
        words = f"The gateway cannot send its {self.records}: {problem}."
        fault = Result("lan", "failed", words, "Check the server under Settings, Log servers.")
        self.state.set_findings(self, [fault] if now_s > self._worked_s + FAULT_AFTER_S else [])

    def _forget(self) -> None:
        self._report = {}
        self.state.set_findings(self, [])


class LogsPart(_ExportPart):
    """Queues the denied packets, and delivers the records of all roles. A standby does so too."""

    name, records = "log_server", "logs"

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._spool = LogSpool(context.state_dir)
        self._rules: dict[str, str] = {}
        self._former_rules: dict[str, str] = {}
        self._server: syslog.Receiver | None = None
        self._lost_count = 0

    async def reconcile(self) -> None:
        """Start or stop. Records that wait go to the server that is configured when it works."""
        settings = self.state.settings
        if self.state.is_new:
            texts = (
                *PRESET_DENIALS.values(),
                *(rule.text for rule in settings.lan.rules if settings.log_server),
            )
            self._rules, self._former_rules = {rule_key(each): each for each in texts}, self._rules
        if not settings.log_server:
            if self.state.is_new:
                await self.withdraw()
        elif not self._tasks or any(task.done() for task in self._tasks):
            await self.close()
            self._spool.open()
            self._start(self._read(Denials()), self._send())

    async def withdraw(self) -> None:
        """Stop, and discard what waits."""
        await self.close()
        await asyncio.to_thread(self._spool.remove)
        self._forget()

    async def _read(self, denials: Denials) -> None:
        def read() -> None:
            rules = ChainMap(self._rules, self._former_rules)
            records, lost_count = denials.read(round(RECORDS_PER_S * READ_EVERY_S * 1.2), rules)
            if lost_count:
                self._spool.append(LOST, [{"count": lost_count}])
            if records:
                self._spool.append("denied", records)

        with contextlib.closing(denials):
            while True:
                await asyncio.sleep(READ_EVERY_S)
                await asyncio.to_thread(read)

    async def _send(self) -> None:
        problem = ""
        while True:
            try:
                await asyncio.to_thread(self._spool.cut, SEGMENT_BYTES if problem else 1)
                await asyncio.sleep(SEND_EVERY_S)
                segments = await asyncio.to_thread(self._spool.segments)
                for segment in segments:
                    await asyncio.to_thread(self._deliver, segment)
                if not segments and (problem or self._server != self.state.settings.log_server):
                    await asyncio.to_thread(self._deliver, None)
                problem = ""
            except OSError as error:
                problem = error.strerror or str(error)
                await asyncio.sleep(SEND_EVERY_S)
            self._note(problem, self._lost_count)

    def _deliver(self, segment: Path | None) -> None:
        """Without a segment, one record shows that the server works."""
        if (server := self.state.settings.log_server) is None:
            return
        started: dict[str, Any] = {"kind": "started", "at_s": time.time()}
        records = records_in(segment) if segment else [started]
        lost_count = sum(each["count"] for each in records if each["kind"] == LOST)
        messages = [
            syslog.message_of(
                self.context.device,
                each.pop("kind"),
                each.pop("at_s"),
                each,
                syslog.WARNING if segment else syslog.INFO,
            )
            for each in records
        ]
        syslog_client.deliver(connection_to(server, socket.SOCK_STREAM, self.state), server, messages)
        self._server, self._lost_count = server, self._lost_count + lost_count
        if segment:
            segment.unlink()


class FlowsPart(_ExportPart):
    """Sends IPFIX over UDP, while this gateway is the active one."""

    name, records = "flow_collector", "flow records"

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._table, self._counts = NftTable(flows.TABLE), flows.FlowCounts()
        self._writer = IpfixWriter(zlib.crc32(context.device.encode()))
        self._is_removed = False

    async def reconcile(self) -> None:
        """Count and send, or stop doing so."""
        if not (self.state.settings.flow_collector and self.state.is_active):
            if not self._is_removed:
                await self.withdraw()
            return
        self._is_removed = False
        if await asyncio.to_thread(self._table.ensure, flows.flow_tables()):
            self._counts = flows.FlowCounts()
        if not self._tasks or self._tasks[0].done():
            self._start(self._send())

    async def withdraw(self) -> None:
        """Stop, and remove the sets."""
        await self.close()
        await asyncio.to_thread(self._table.ensure, "")
        self._is_removed = True
        self._forget()

    async def _send(self) -> None:
        with contextlib.closing(Collector(self.state)) as collector:
            while True:
                await asyncio.sleep(flows.EVERY_S)
                problem, lost_count = "", self._report.get("lost_count", 0)
                try:
                    await asyncio.to_thread(self._export, collector)
                    lost_count = await asyncio.to_thread(self._counts.uncounted)
                except OSError as error:
                    problem = error.strerror or str(error)
                self._note(problem, lost_count)

    def _export(self, collector: Collector) -> None:
        at_s = int(time.time())
        names = self._writer.name_messages(socket.if_nameindex(), at_s)
        collector.send([*names, *self._writer.messages(self._counts.records(), at_s)])
