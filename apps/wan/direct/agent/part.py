"""Direct tunnels as a part of a gateway."""

import asyncio
import contextlib
import logging
import socket
from collections.abc import Iterable, Mapping
from typing import Any

from apps.wan.direct.agent.calls import Calls
from apps.wan.direct.agent.demand import REFLECTION, TABLE, Demand, direct_rules
from apps.wan.direct.agent.nat import Reflector
from apps.wan.formats.direct_spec import DIRECT, DIRECT_INTERFACE, IDLE, NO_DIRECT, DirectSpec
from apps.wan.formats.pair_spec import GatewayLink, PairSpec
from apps.wan.shared.agent.part import GatewayState, Part
from apps.wan.shared.engine.site_prefixes import containing
from nfvportal.agent.role import RoleContext, end_task
from nfvportal.datapath.linux.netfilter import log_socket, logged_packets
from nfvportal.datapath.linux.nftables import NftTable
from nfvportal.datapath.linux.numbers import DIRECT_LOG_GROUP
from nfvportal.datapath.linux.trace_records import Trace

logger = logging.getLogger(__name__)
# How often it looks at the peers: while one is not reached, and otherwise.
BUSY_EVERY_S, QUIET_EVERY_S = 0.1, 1.0
PACKET_BYTES, READS_MAX = 128, 200


class DirectPart(Part):
    """Tells the portal which branches the hosts talk to, and keeps the tunnels that the portal then grants."""

    name = "direct_tunnels"

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._table, self._demand, self._calls = NftTable(TABLE), Demand(), Calls()
        self._spec, self._has_interface = NO_DIRECT, True
        self._reflector: Reflector | None = None
        self._log: socket.socket | None = None
        self._keeper: asyncio.Task[None] | None = None
        self._busy, self._news = asyncio.Lock(), asyncio.Event()
        self._report: Mapping[str, Any] = {}

    async def reconcile(self) -> None:
        """Follow the spec, while this gateway is the active one."""
        state = self.state
        self._spec = spec = state.settings.direct if state.is_active else NO_DIRECT
        links = [link for pair in self.users() for link in pair.links]
        self._demand.follow(spec)
        self._listen(spec)
        await asyncio.to_thread(self._table.ensure, direct_rules(spec, {each.interface for each in links}))
        line = next((each for each in links if each.name == spec.link and spec.tunnels), None)
        await self._connect(None if state.unprotected else line)
        if spec.others:
            self._keeper = self._keeper or asyncio.create_task(self._keep(), name="wan-direct")
        else:
            await self._stop_keeper()
        self._news.set()

    def users(self) -> Iterable[PairSpec]:
        """Return the pairs in which it is the branch."""
        return [pair for pair in self.state.running if pair.side == "a" and self._spec.others]

    def report(self) -> Mapping[str, object]:
        """Return the hosts that want a tunnel, and the state of each peer."""
        return {"direct": self._report} if self._report else {}

    def explain(self, trace: Trace) -> Mapping[str, object]:
        """Name the branch if a packet takes a direct tunnel."""
        peers = self._spec.tunnels if trace.interface == DIRECT_INTERFACE else ()
        names = [each.name for each in peers if containing(trace.packet.destination, each.prefixes)]
        return {"direct_peer": names[0]} if names else {}

    async def withdraw(self) -> None:
        """Remove the interface and the rules."""
        await self.close()
        await self._connect(None)
        await asyncio.to_thread(self._table.ensure, "")

    async def close(self) -> None:
        """Stop. Without probes, the traffic must go through the headquarters."""
        await self._stop_keeper()
        self._listen(NO_DIRECT)
        await asyncio.to_thread(self._calls.stop)

    async def _stop_keeper(self) -> None:
        async with self._busy:
            await end_task(self._keeper)
        self._keeper, self._report = None, {}

    async def _connect(self, line: GatewayLink | None) -> None:
        self.state.direct_uplink = line.uplink if line else ""
        async with self._busy:
            if line:
                self._has_interface = True
                await asyncio.to_thread(self._calls.ensure, self._spec, line, self.state.key_path)
            elif self._has_interface:
                await asyncio.to_thread(self._calls.remove)
                self._has_interface = False

    def _listen(self, spec: DirectSpec) -> None:
        loop = asyncio.get_running_loop()
        if self._reflector and not spec.reflects:
            self._reflector.close()
            self._reflector = None
        if self._log and not spec.others:
            loop.remove_reader(self._log)
            self._log.close()
            self._log = None
        if spec.reflects and not self._reflector:
            self._reflector = Reflector(self._is_branch)
        if spec.others and not self._log:
            self._log = log_socket(DIRECT_LOG_GROUP, PACKET_BYTES)
            loop.add_reader(self._log, self._read, self._log)

    def _is_branch(self, address: str) -> bool:
        return any(each.endpoint.startswith(f"{address}:") for each in self.state.tunnels)

    def _read(self, log: socket.socket) -> None:
        for packet in logged_packets(log, READS_MAX):
            if packet.prefix == REFLECTION:
                self._calls.endpoint.take(packet.data[4 * (packet.data[0] & 0xF) :])
            else:
                self._demand.take(packet.data, packet.prefix)
        self._news.set()

    async def _keep(self) -> None:
        while True:
            self._news.clear()
            async with self._busy:
                try:
                    if self._spec.tunnels:
                        await asyncio.to_thread(self._calls.advance)
                except OSError as error:
                    logger.warning("could not dial another branch: %s", error)
                states = self._calls.states()
            self._tell({**states, **dict.fromkeys(self._demand.idle(), IDLE)})
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(
                    BUSY_EVERY_S if set(states.values()) - {DIRECT} else QUIET_EVERY_S
                ):
                    await self._news.wait()

    def _tell(self, states: Mapping[int, str]) -> None:
        attempts = {each.number: each.attempt for each in self._spec.peers}
        report = {
            "wanted": self._demand.wanted(),
            "peers": [
                {"number": key, "attempt": attempts[key], "state": states[key]}
                for key in states
                if key in attempts
            ],
            "link": self._spec.link,
            "endpoint": self._calls.endpoint.seen,
        }
        if report != self._report:
            is_news, self._report = bool(self._report or report["wanted"] or states), report
            if is_news:
                self.state.report_soon()
