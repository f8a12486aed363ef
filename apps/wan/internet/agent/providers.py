"""Watches a gateway's Internet providers: their health, quality and path MTU, and which hosts use which."""

import asyncio
import contextlib
import time
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from math import inf
from typing import Final

from apps.wan.bonding.engine.link_shares import EXTRA_RTT_MS, HOST_SHARE, host_shares
from apps.wan.formats.batches import Columns
from apps.wan.formats.pair_spec import GatewayLink, PairSpec
from apps.wan.formats.uplink_spec import UplinkSpec
from apps.wan.internet.agent.ipv6_checks import Ipv6Checks
from apps.wan.internet.agent.measurements import UplinkMeasurements
from apps.wan.internet.agent.open_hosts import open_hosts
from apps.wan.internet.agent.rules import HOST_GROUPS, Exits
from apps.wan.shared.agent.echo import EchoSocket
from apps.wan.shared.agent.marks import provider_mark
from apps.wan.shared.agent.part import GatewayState, Ipv6Line, ProviderDns
from apps.wan.uplinks.engine.link_condition import LinkCondition
from apps.wan.uplinks.engine.ping_meter import PingMeter
from apps.wan.uplinks.engine.provider_health import (
    DOWN,
    TICK_S,
    TUNNEL_WORKS,
    UNKNOWN,
    UP,
    Provider,
    evaluate,
    is_equal,
)
from apps.wan.uplinks.engine.provider_mtu import REPLY_WITHIN_S, ProviderMtu
from apps.wan.uplinks.engine.provider_quality import ProviderQuality
from nfvportal.agent.role import end_task
from nfvportal.datapath.linux.netlink import Netlink

# TABLE: (is metered, is active) -> seconds between two checks of the path MTU.
MTU_INTERVAL_S: Final = {(False, True): 5.0, (False, False): 30.0, (True, True): 600.0, (True, False): 3600.0}
# Between two searches for open connections: at least this, and this multiple of the time that the last one took.
SEARCH_EVERY_S, SEARCH_REST_FACTOR = 2.0, 20
# A provider is slow if its measured rate is below this share of its bandwidth, and of another provider's rate.
SLOWED_SHARE: Final = 0.5
# A provider that carries hosts keeps them until it adds this multiple of ``EXTRA_RTT_MS``.
RTT_HYSTERESIS: Final = 1.5
# So many of an uplink's outages are repeated in each report, for a portal that was unreachable meanwhile.
OUTAGES_REPORTED: Final = 10


@dataclass(frozen=True, slots=True)
class ProviderPath:
    """What the kernel and the DHCP lease say of a provider that has a route."""

    interface_bytes: int
    resolvers: tuple[str, ...]


@dataclass(slots=True)
class _Watched:
    """``links`` are the tunnels to headquarters over the uplink. ``outages`` have wall clock times."""

    uplink: UplinkSpec
    health: Provider
    links: tuple[tuple[PairSpec, GatewayLink], ...] = ()
    outages: list[tuple[float, float | None]] = field(default_factory=list)
    path: ProviderPath = ProviderPath(0, ())
    mtu: ProviderMtu = field(default_factory=ProviderMtu)
    quality: ProviderQuality = field(default_factory=ProviderQuality)
    is_dead: bool = False  # down, and so is its tunnel


class Providers:
    """For the event loop's thread, except ``report``.

    Args:
        install: applies ``exits``; called when they have changed.
        sample: takes the measurements of uplinks.
    """

    def __init__(
        self, state: GatewayState, install: Callable[[], Awaitable[None]], sample: Callable[[Columns], None]
    ) -> None:
        self.report: list[dict[str, object]] = []
        self._state, self._install = state, install
        # By mark, the preferred one first.
        self._watched: dict[int, _Watched] = {}
        self._measurements = UplinkMeasurements(state, sample)
        self.ipv6 = Ipv6Checks()
        self._balances = False
        self._shares: tuple[int, ...] = ()
        self._given: object = None
        self._monitor: asyncio.Task[None] | None = None
        self._exits, self._search_s = Exits(), inf

    async def watch(self, uplinks: Sequence[UplinkSpec], targets: Sequence[str]) -> None:
        """Check these uplinks. What is known of one stays, so that a change of the others does not move its hosts."""
        before, self._watched = self._watched, {}
        for uplink in uplinks:
            old = before.get(mark := provider_mark(uplink))
            is_same = old is not None and old.uplink.name == uplink.name
            self._watched[mark] = old if old and is_same else _Watched(uplink, Provider(uplink.name))
            self._watched[mark].uplink = uplink
        given = {mark: each.uplink.name for mark, each in self._watched.items()}, targets
        if given == self._given and not (self._monitor and self._monitor.done()):
            return
        monitor, self._monitor, self._given = self._monitor, None, None
        await end_task(monitor)
        self._shares = ()
        if uplinks:
            self._monitor = asyncio.create_task(self._check(targets), name="wan-internet")
        self._given = given

    def update(
        self, pairs: Collection[PairSpec], paths: Mapping[int, ProviderPath], *, balances: bool
    ) -> None:
        """Take the pairs to the gateway's headquarters, and the providers that have a route by their marks."""
        self._balances = balances
        links = sorted(
            ((pair, link) for pair in pairs for link in pair.links),
            key=lambda each: each[1].name in each[0].drained,
        )
        for mark, each in self._watched.items():
            health, uplink = each.health, each.uplink
            health.has_route, each.path = mark in paths, paths.get(mark, each.path)
            health.is_metered, health.is_drained = uplink.is_metered, uplink.is_drained
            each.links = tuple((pair, link) for pair, link in links if link.uplink == uplink.name)
        self._measurements.follow(each.uplink for each in self._watched.values() if not each.links)
        self._evaluate(time.monotonic())

    def mtu_bytes(self, mark: int) -> int:
        """Return a provider's path MTU; 0 if it is the interface's."""
        return self._watched[mark].mtu.limit_bytes if mark in self._watched else 0

    @property
    def dns(self) -> ProviderDns | None:
        """The name servers of the active provider."""
        active = (each for each in self._watched.values() if each.health.is_active)
        return next((ProviderDns(each.uplink.name, each.path.resolvers) for each in active), None)

    async def exits(self) -> Exits:
        """Return what the rules need to know. Before new connections move, it finds the hosts that must not."""
        before, began_s = self._exits, time.monotonic()
        exits = self._exits_with(before.kept_hosts)
        is_changed = (exits.marks, exits.shares) != (before.marks, before.shares)
        if is_changed or began_s >= self._search_s:
            others = [mark for mark in exits.marks[0 if exits.shares else 1 :] if self._keeps_hosts(mark)]
            kept = await asyncio.to_thread(_hosts_elsewhere, exits, others) if others else {}
            rest_s = max(SEARCH_EVERY_S, SEARCH_REST_FACTOR * (time.monotonic() - began_s))
            # After a change also if none was found: a connection may have begun since the search.
            self._search_s = began_s + rest_s if kept or is_changed else inf
            exits = replace(exits, kept_hosts=kept)
        self._exits = exits
        return exits

    def _keeps_hosts(self, mark: int) -> bool:
        """Whether a host with open connections through a provider should open its new ones there too."""
        each = self._watched.get(mark)
        return each is not None and each.health.state != DOWN and not each.health.is_impaired

    def _exits_with(self, kept: Mapping[int, frozenset[str]]) -> Exits:
        marks = self._usable_marks()
        failed = {mark: each for mark, each in self._watched.items() if each.health.state == DOWN}
        working = self.dns.servers if self.dns and marks and marks[0] not in failed else ()
        lost = {server for each in failed.values() for server in each.path.resolvers}.difference(working)
        own = {mark: self._watched[mark] for mark in marks if mark not in failed}
        return Exits(
            marks,
            {mark: hosts for mark, hosts in kept.items() if self._keeps_hosts(mark)},
            {
                each.uplink.name: each.mtu.limit_bytes
                for each in self._watched.values()
                if each.mtu.limit_bytes
            },
            frozenset(lost if working else ()),
            working[0] if working and lost else "",
            self._shares,
            {mark: each.path.resolvers for mark, each in own.items() if self._shares and each.path.resolvers},
            {mark: each.links[0][1].name if each.links else each.uplink.name for mark, each in own.items()},
            frozenset(each.uplink.name for each in self._watched.values() if each.is_dead),
            self._state.ipv6_lines,
        )

    def _usable_marks(self) -> tuple[int, ...]:
        usable = (mark for mark, each in self._watched.items() if each.health.is_usable)
        return tuple(sorted(usable, key=lambda mark: not self._watched[mark].health.is_active))

    async def _check(self, targets: Sequence[str]) -> None:
        with contextlib.ExitStack() as stack:
            kernel = stack.enter_context(Netlink())
            checks = [
                (each, stack.enter_context(contextlib.closing(EchoSocket(each.uplink.name, mark))))
                for mark, each in self._watched.items()
            ]
            while True:
                for each, echo in checks:
                    _send(each, echo, targets, self._meter(each))
                self.ipv6.send()
                await asyncio.sleep(TICK_S)
                self.ipv6.receive()
                for each, echo in checks:
                    _receive(each, echo, targets, self._meter(each))
                self._measurements.step(kernel, now_s := time.monotonic())
                self._evaluate(now_s)
                wanted = self._exits_with(self._exits.kept_hosts)
                if wanted != self._exits or now_s >= self._search_s:
                    await asyncio.shield(self._install())

    def _meter(self, each: _Watched) -> PingMeter | None:
        return self._measurements.meters.get(each.uplink.name)

    def _evaluate(self, now_s: float) -> None:
        providers = [each.health for each in self._watched.values()]
        pairs = {} if all(each.is_verified(now_s) for each in providers) else self._state.pair_states()
        states = {link["name"]: link["state"] for pair in pairs.values() for link in pair["links"]}
        tunnels = {}
        for each in self._watched.values():
            found = [states.get(link.name, UNKNOWN) for _, link in each.links] or [UNKNOWN]
            tunnels[each.uplink.name] = next((state for state in found if state in TUNNEL_WORKS), found[0])
        backups = [each for each in self._watched.values() if not each.health.is_active]
        self._judge_quality(now_s)
        evaluate(providers, tunnels, now_s)
        self._balance(now_s)
        for each in self._watched.values():
            each.is_dead = each.health.state == DOWN and tunnels[each.uplink.name] not in TUNNEL_WORKS
            _note_outage(each)
        for each in (each for each in backups if each.health.is_active):
            each.mtu.next_s = min(each.mtu.next_s, now_s + REPLY_WITHIN_S)
        lines = self.ipv6.judge(providers, now_s)
        if lines != self._state.ipv6_lines:
            self._state.ipv6_lines = lines
            self._state.pass_due.set()
        report = [_reported(each, lines.get(each.uplink.name)) for each in self._watched.values()]
        if report != self.report:
            self.report = report
            self._state.report_soon()
            self._state.pass_due.set()

    def _condition(self, each: _Watched) -> LinkCondition:
        """Return the condition of a provider's tunnel, preferably of one that works; without any, that of its pings."""
        if meter := self._meter(each):
            return meter.condition
        found = [one for _, link in each.links if (one := self._state.conditions.get(link.name))]
        return next(
            (one for one in found if one.state in TUNNEL_WORKS), found[0] if found else LinkCondition()
        )

    def _download_bps(self, each: _Watched) -> int:
        rates = (
            self._state.rates_of(*each.links[0]) if each.links else self._measurements.rates_of(each.uplink)
        )
        return rates.down_bps

    def _judge_quality(self, now_s: float) -> None:
        fit = (
            each for each in self._watched.values() if each.health.state == UP and not each.health.is_metered
        )
        best_bps = max(map(self._download_bps, fit), default=0)
        for each in self._watched.values():
            ceiling_bps = each.links[0][1].rate_bps if each.links else each.uplink.rate_bps
            has_slowed = self._download_bps(each) < SLOWED_SHARE * min(ceiling_bps, best_bps)
            each.quality.judge(now_s, self._condition(each), has_slowed=has_slowed)
            each.health.is_impaired = bool(each.quality.impairment)

    def _balance(self, now_s: float) -> None:
        """Distribute the hosts by the configured bandwidths, which a standby gateway knows too."""
        known = self._watched
        weights = {mark: each.uplink.rate_bps for mark, each in known.items()}
        active = next((mark for mark, each in known.items() if each.health.is_active), None)
        working = []
        if active and self._balances:
            working = [
                mark
                for mark, each in known.items()
                if weights[mark] >= HOST_SHARE * weights[active]
                and self._is_alike(each, known[active], now_s)
            ]
        for mark, each in known.items():
            each.health.is_sharing = mark in working and mark != active
        self._shares = host_shares(weights, working, HOST_GROUPS) if len(working) > 1 else ()

    def _is_alike(self, each: _Watched, active: _Watched, now_s: float) -> bool:
        own_ms, active_ms = self._condition(each).empty_rtt_ms, self._condition(active).empty_rtt_ms
        is_comparable = bool(each.links) == bool(active.links)  # to the headquarters, or to the targets
        extra_ms = own_ms - active_ms if own_ms and active_ms and is_comparable else 0
        most_ms = EXTRA_RTT_MS * (RTT_HYSTERESIS if each.health.is_sharing else 1)
        return extra_ms <= most_ms and is_equal(each.health, active.health, now_s)


def _note_outage(each: _Watched) -> None:
    is_open = bool(each.outages) and each.outages[-1][1] is None
    if each.health.state == DOWN and not is_open:
        each.outages = [*each.outages, (round(time.time(), 3), None)][-OUTAGES_REPORTED:]
    elif each.health.state not in (DOWN, UNKNOWN) and is_open:
        each.outages = [*each.outages[:-1], (each.outages[-1][0], round(time.time(), 3))]


def _hosts_elsewhere(exits: Exits, marks: Sequence[int]) -> dict[int, frozenset[str]]:
    """Return the hosts with open connections through some providers, which would not get their new ones."""
    hosts = {
        mark: frozenset(each for each in open_hosts(mark) if exits.mark_of(each) != mark) for mark in marks
    }
    return {mark: each for mark, each in hosts.items() if each}


def _reported(each: _Watched, ipv6: Ipv6Line | None) -> dict[str, object]:
    health, mtu = each.health, {"mtu_bytes": each.mtu.limit_bytes} if each.mtu.limit_bytes else {}
    more = {"is_sharing": health.is_sharing, "impairment": each.quality.impairment, "outages": each.outages}
    more["has_failed_ipv6"] = ipv6 is not None and ipv6.state == DOWN and health.state != DOWN
    facts = {
        "uplink": each.uplink.name,
        "state": health.state,
        "is_active": health.is_active,
        "has_route": health.has_route,
    }
    return {**facts, **mtu, **{name: value for name, value in more.items() if value}}


def _send(each: _Watched, echo: EchoSocket, targets: Sequence[str], meter: PingMeter | None) -> None:
    health, now_s = each.health, time.monotonic()
    for target in health.due_targets(targets, now_s) if health.has_route else ():
        echo.send(target, now_s)
        if target == health.responder:
            each.quality.record_request(target, now_s)
            if meter:
                meter.record_request(target, now_s)
    if health.state == UP and now_s >= each.mtu.next_s and each.path.interface_bytes:
        interval_s = MTU_INTERVAL_S[health.is_metered, health.is_active]
        for size_bytes in each.mtu.due(now_s, each.path.interface_bytes, interval_s):
            echo.send(health.responder, now_s, size_bytes)


def _receive(each: _Watched, echo: EchoSocket, targets: Sequence[str], meter: PingMeter | None) -> None:
    # In reverse, so that the fastest target is the one to be pinged next.
    now_s = time.monotonic()
    for reply in reversed(list(echo.replies(now_s))):
        if reply.sender in targets and reply.size_bytes:
            each.mtu.record_reply(reply.size_bytes)
        elif reply.sender in targets:
            each.health.record_reply(reply.sender, reply.delay_s)
            each.quality.record_reply(reply.sender, now_s - reply.delay_s, reply.delay_s)
            if meter:
                meter.record_reply(reply.sender, now_s - reply.delay_s, reply.rtt_s)
