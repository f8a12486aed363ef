"""Dynamic DNS as a part of a gateway."""

import asyncio
import time
from collections.abc import Mapping
from math import inf
from typing import Final, NamedTuple

from apps.wan.diagnostics.engine.diagnosis import Result
from apps.wan.dynamic_dns.agent.ddclient import Ddclient
from apps.wan.formats.remote_spec import DynamicName
from apps.wan.internet.engine.policy import PRIVATE
from apps.wan.shared.agent.marks import provider_mark
from apps.wan.shared.agent.part import GatewayState, Part
from apps.wan.shared.engine.addresses import of_version
from apps.wan.shared.engine.site_prefixes import containing
from nfvportal.agent.role import RoleContext, end_task
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.nftables import listed
from nfvportal.datapath.linux.uplinks import interface_addresses

LOOK_EVERY_S, CHECK_EVERY_S = 1.0, 300.0
# After each failure, the pause doubles up to the second: providers lock out clients that keep failing.
RETRY_S: Final = (5.0, 600.0)


class _Wanted(NamedTuple):
    """``address`` is empty behind a NAT whose public address is not configured."""

    name: DynamicName
    uplink: str
    mark: int
    address: str


class DynamicDnsPart(Part):
    """Keeps a name on the best uplink that is not down, while this gateway is the active one."""

    name = "dynamic_dns"

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._client = Ddclient(context.state_dir)
        self._task: asyncio.Task[None] | None = None
        self._report: Mapping[str, str] = {}
        self._is_removed = False

    async def reconcile(self) -> None:
        """Start or stop the updates."""
        if self.state.settings.dynamic_name and self.state.is_active:
            self._task = self._task or asyncio.create_task(self._keep(), name="wan-dynamic-dns")
            self._is_removed = False
        elif not self._is_removed:
            await self.withdraw()

    def report(self) -> Mapping[str, object]:
        """Return the result of the last update."""
        return {"dynamic_name": self._report} if self._report else {}

    async def withdraw(self) -> None:
        """Remove the rules, and the files with the password. The name keeps its address."""
        await self.close()
        self._client.forget()
        self._set_report({})
        await asyncio.to_thread(self._client.steer, 0)
        self._is_removed = True

    async def close(self) -> None:
        """Stop the updates."""
        await end_task(self._task)
        self._task = None

    async def _keep(self) -> None:
        last, due_s, pause_s = None, -inf, RETRY_S[0]
        while True:
            wanted = await asyncio.to_thread(self._wanted)
            if wanted and (wanted != last or time.monotonic() >= due_s):
                if wanted != last:
                    last, pause_s = wanted, RETRY_S[0]
                    self._client.forget()
                is_done = await self._update(wanted)
                due_s = time.monotonic() + (CHECK_EVERY_S if is_done else pause_s)
                pause_s = RETRY_S[0] if is_done else min(2 * pause_s, RETRY_S[1])
            await asyncio.sleep(LOOK_EVERY_S)

    def _wanted(self) -> _Wanted | None:
        state, down = self.state, self.state.down_providers()
        working = sorted(
            (each for each in state.own_uplinks if each.name not in down), key=lambda each: each.is_metered
        )
        if not (working and (name := state.settings.dynamic_name)):
            return None
        port = working[0].name
        held = (each.partition("/")[0] for each in of_version(4, interface_addresses().get(port, ())))
        public = (
            each for each in (state.shared_uplinks.get(port), *held) if each and not containing(each, PRIVATE)
        )
        return _Wanted(
            name, port, provider_mark(working[0]), (name.addresses or {}).get(port) or next(public, "")
        )

    async def _update(self, wanted: _Wanted) -> bool:
        report = {"name": wanted.name.name, "uplink": wanted.uplink, "address": "", "error": ""}
        try:
            local = f"ip daddr != {listed(of_version(4, PRIVATE))}"
            await asyncio.to_thread(self._client.steer, wanted.mark, local)
            report["address"] = await asyncio.to_thread(self._client.update, wanted.name, wanted.address)
        except (InvalidInputError, OSError) as error:
            report["error"] = str(error)
        self._set_report(report)
        return not report["error"]

    def _set_report(self, report: Mapping[str, str]) -> None:
        if report != self._report:
            self._report, error = report, report.get("error")
            fix = "Check its settings under Dynamic DNS, on the site's WAN tab."
            failures = (
                [Result("lan", "failed", f"{report['name']} cannot be updated: {error.rstrip('.')}.", fix)]
                if error
                else []
            )
            self.state.set_findings(self, failures)
            self.state.report_soon()
