"""The TCP proxy as a part of a gateway."""

import asyncio
import time
from collections.abc import Iterable, Mapping
from typing import Final

from apps.wan.bonding.agent.proxy.former_peers import FormerPeers
from apps.wan.bonding.agent.proxy.interception import TcpProxy, listens_at
from apps.wan.bonding.agent.proxy.pinning import Start
from apps.wan.bonding.engine.link_shares import transfer_start
from apps.wan.formats.batches import BatchKind
from apps.wan.formats.pair_spec import PairSpec
from apps.wan.pairs.engine.pair_verdict import WORKING
from apps.wan.shared.agent.offers import link_marks, offers_of
from apps.wan.shared.agent.part import GatewayState, Part
from apps.wan.shared.engine.addresses import EVERYWHERE
from apps.wan.shared.engine.site_prefixes import containing
from nfvportal.agent.role import RoleContext
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.trace_records import Packet, Trace

# How long a fault may last, by its place: the other gateway must apply the same change, and a process must start.
GRACE_S: Final = {"here": 0.0, "peer": 10.0, "process": 30.0}
# Hosts cannot notice an outage, because the proxy acknowledges their data. A shorter one costs no connection.
RESET_AFTER_S: Final = 10.0
SETTLE_STEP_S: Final = 0.05


class ProxyPart(Part):
    """Keeps the proxy's rules and process."""

    name = "tcp_proxy"

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._proxy = TcpProxy(context.state_dir, self.sampler(BatchKind.PROXY))
        self._faulty_since_s: dict[tuple[int, str], float] = {}
        self._routed: set[str] = set()
        self._is_backhauled = False
        self._former = FormerPeers(lambda number: self._proxy.processes.reset({"lost": [number]}))

    async def reconcile(self) -> None:
        """Intercept what the pairs ask for. Open connections go on until they end, or their peer is lost."""
        until_s = time.monotonic() - RESET_AFTER_S
        lost = {number for number, since_s in self.state.lost_since_s.items() if since_s <= until_s}
        try:
            if not self.state.is_active:
                await self._proxy.processes.abort()
            self._advise()
            await self._proxy.reconcile(self.users(), lost)
            self._follow_routes()
            former = self._proxy.processes.former_ends
            await self._former.watch(end for end in former if end.number in self._heard(self.state.running))
        finally:
            self.state.is_proxying = self._proxy.is_intercepting
            self._judge()

    def _advise(self) -> None:
        """Tell the proxy how each pair's transfers begin, and how long a round trip takes."""
        starts, rtts_ms = {}, {}
        for pair in self.users():
            marks = link_marks(self.state, pair, 4)
            avoided = {name for each in pair.classes if not each.match for name in each.avoids}
            if offers := offers_of(self.state, pair, list(marks), is_loaded=False):
                name, after_s = transfer_start(
                    [each for each in offers if each.name not in avoided] or offers
                )
                starts[pair.number] = Start(marks[name], round(after_s, 1))
                rtts_ms[pair.number] = next(each.rtt_ms for each in offers if each.name == name)
        self._proxy.processes.advise(starts)
        self._proxy.note_round_trips(rtts_ms)

    def _follow_routes(self) -> None:
        """A proxied connection needs no route to its other host, so it would outlive the withdrawal of one."""
        pairs = self.state.specs_of(self.state.described)
        before, self._routed = self._routed, set()
        was_backhauled, self._is_backhauled = self._is_backhauled, False
        for pair in (each for each in pairs if each.side == "a"):
            self._routed.update(pair.remote_prefixes, pair.branch_prefixes)
            if pair.internet and pair.internet.adds_default_route:  # it leads to no other site
                self._routed.discard(EVERYWHERE[4])
                self._is_backhauled = True
        withdrawn = before - self._routed
        if was_backhauled and not self._is_backhauled:
            withdrawn.add(EVERYWHERE[4])
        if withdrawn:
            served = (prefix for pair in pairs if pair.side == "b" for prefix in pair.branch_prefixes)
            self._proxy.processes.reset(
                {"withdrawn": sorted(withdrawn), "routed": sorted({*self._routed, *served})}
            )

    async def settle(self) -> None:
        """Wait until the process listens and connects, or has had its time."""
        until_s = time.monotonic() + max(GRACE_S.values())
        while self._judge() and time.monotonic() <= until_s:  # noqa: ASYNC110 (time and links change it, too)
            await asyncio.sleep(SETTLE_STEP_S)

    def _judge(self) -> bool:
        """Turn the faults that count into ``problems``; return whether others are within their time of grace.

        A peer that cannot be reached is no fault of the proxy while no link works.
        """
        state, now_s = self.state, time.monotonic()
        heard = self._heard(self.users())
        faults = {
            number: fault
            for number, fault in self._proxy.processes.faults.items()
            if fault.place != "peer" or number in heard
        }
        places = ((number, fault.place) for number, fault in faults.items())
        self._faulty_since_s = {key: self._faulty_since_s.get(key, now_s) for key in places}
        problems = {
            number: InvalidInputError(self.name, fault.words)
            for number, fault in faults.items()
            if now_s - self._faulty_since_s[number, fault.place] >= GRACE_S[fault.place]
        }
        before, self.problems = self.problems, problems
        if before.keys() != problems.keys():
            state.report_soon()
        return len(problems) < len(faults)

    def _heard(self, pairs: Iterable[PairSpec]) -> set[int]:
        """Return the numbers of those that have a working link."""
        states = self.state.link_states
        return {pair.number for pair in pairs if any(states.get(link.name) in WORKING for link in pair.links)}

    def users(self) -> list[PairSpec]:
        """Return the pairs with a proxy."""
        return [pair for pair in self.state.running if pair.proxy]

    def explain(self, trace: Trace) -> Mapping[str, object]:
        """Return the site pair whose proxy takes a packet, here or at the other site."""
        event = trace.last("tproxy")
        for pair in self.users():
            if event and event.value == listens_at(pair.number, trace.packet.version):
                links = [link.name for link in pair.links]
                return {"proxy": {"pair": pair.name, "links": links, "has_classes": bool(pair.classes)}}
            if self._proxy.is_intercepting and not trace.is_to_device and _is_from_peer(pair, trace.packet):
                return {"proxy_peer": pair.name}
        return {}

    async def withdraw(self) -> None:
        """End the process, and remove its rules."""
        await self._former.watch(())
        await self._proxy.processes.abort()
        await self._proxy.reconcile([])

    async def close(self) -> None:
        """Leave the process to drain. New connections are forwarded until the next agent has started its own."""
        await self._former.watch(())
        await self._proxy.processes.close()


def _is_from_peer(pair: PairSpec, packet: Packet) -> bool:
    """Whether the other gateway's proxy may have taken the connection."""
    return bool(
        pair.proxy
        and packet.protocol == "tcp"
        and packet.destination_port not in pair.proxy.bypass_ports
        and packet.interface in {link.interface for link in pair.links}
        and containing(packet.source, (*pair.proxy.peer_hosts, *pair.proxy.peer_hosts6))
    )
