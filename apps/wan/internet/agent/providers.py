"""Watches a branch's Internet providers: their health, quality and path MTU, and which hosts use which."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from math import inf
from typing import Final

from apps.wan.bonding.engine.link_shares import EXTRA_RTT_MS, HOST_SHARE, host_shares
from apps.wan.formats.pair_spec import GatewayLink, PairSpec, Tunnel
from apps.wan.internet.agent.open_hosts import open_hosts
from apps.wan.internet.agent.rules import HOST_GROUPS, Exits
from apps.wan.shared.agent.echo import EchoSocket
from apps.wan.shared.agent.marks import provider_mark
from apps.wan.shared.agent.part import GatewayState, ProviderDns
from apps.wan.uplinks.engine.link_condition import LinkCondition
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

# TABLE: (is metered, is active) -> seconds between two checks of the path MTU.
MTU_INTERVAL_S: Final = {(False, True): 5.0, (False, False): 30.0, (True, True): 600.0, (True, False): 3600.0}
# Between two searches for open connections: at least this, and this multiple of the time that the last one took.
SEARCH_EVERY_S, SEARCH_REST_FACTOR = 2.0, 20
# A provider is slow if its measured rate is below this share of its bandwidth, and of another provider's rate.
SLOWED_SHARE: Final = 0.5
# A provider that carries hosts keeps them until it adds this multiple of ``EXTRA_RTT_MS``.
RTT_HYSTERESIS: Final = 1.5


@dataclass(frozen=True, slots=True)
class ProviderPath:
    """What the kernel and the DHCP lease say of a provider that has a route."""

    interface_bytes: int
    resolvers: tuple[str, ...]


@dataclass(slots=True)
class _Watched:
    """``backup_links`` are the links to other headquarters over the same uplink."""

    interface: str
    health: Provider
    backup_links: tuple[str, ...] = ()
    path: ProviderPath = ProviderPath(0, ())
    mtu: ProviderMtu = field(default_factory=ProviderMtu)
    quality: ProviderQuality = field(default_factory=ProviderQuality)
    is_dead: bool = False  # down, and so is its tunnel


def provider_tunnels(pairs: Sequence[PairSpec]) -> dict[str, Tunnel]:
    """Return the tunnels that stand for providers, by link: the first pair's, and others' on further uplinks."""
    found: dict[str, Tunnel] = {}
    for pair in pairs:
        covered = {tunnel.underlay for tunnel in found.values()}
        for link in pair.links:
            if link.tunnel and not link.tunnel.source and link.tunnel.underlay not in covered:
                found[link.name] = link.tunnel
    return found


class Providers:
    """For the event loop's thread, except ``report``.

    Args:
        install: applies ``exits``; called when they have changed.
    """

    def __init__(self, state: GatewayState, install: Callable[[], Awaitable[None]]) -> None:
        self.report: list[dict[str, object]] = []
        self._state, self._install = state, install
        # By mark, the preferred one first.
        self._watched: dict[int, _Watched] = {}
        self._links: dict[str, tuple[PairSpec, GatewayLink]] = {}
        self._shares: tuple[int, ...] = ()
        self._given: object = None
        self._monitor: asyncio.Task[None] | None = None
        self._exits, self._search_s = Exits(), inf

    async def watch(self, pairs: Sequence[PairSpec], targets: Sequence[str]) -> None:
        """Restart the checks if the uplinks or the targets have changed. No pairs: stop them."""
        tunnels = provider_tunnels(pairs)
        uplinks = [(provider_mark(tunnel), link, tunnel.underlay) for link, tunnel in tunnels.items()]
        if (uplinks, targets) == self._given and not (self._monitor and self._monitor.done()):
            return
        monitor, self._monitor, self._given = self._monitor, None, None
        await end_task(monitor)
        self._watched = {mark: _Watched(interface, Provider(link)) for mark, link, interface in uplinks}
        self._shares = ()
        if uplinks:
            self._monitor = asyncio.create_task(self._check(targets), name="wan-internet")
        self._given = uplinks, targets

    def update(self, pairs: Collection[PairSpec], paths: Mapping[int, ProviderPath]) -> None:
        """Take the links' settings, and the providers that have a route by their marks."""
        self._links = {link.name: (pair, link) for pair in pairs for link in pair.links if link.tunnel}
        links = [link for _, link in self._links.values()]
        metered = {link.name for link in links if link.idle_s}
        drained = {name for pair in pairs for name in pair.drained}
        own = {each.health.link for each in self._watched.values()}
        for mark, each in self._watched.items():
            health = each.health
            health.has_route, each.path = mark in paths, paths.get(mark, each.path)
            health.is_metered, health.is_drained = health.link in metered, health.link in drained
            below = (link.name for link in links if link.tunnel and link.tunnel.underlay == each.interface)
            each.backup_links = tuple(name for name in below if name not in own)
        self._evaluate(time.monotonic())

    def mtu_bytes(self, mark: int) -> int:
        """Return a provider's path MTU; 0 if it is the interface's."""
        return self._watched[mark].mtu.limit_bytes if mark in self._watched else 0

    @property
    def dns(self) -> ProviderDns | None:
        """The name servers of the active provider."""
        active = (each for each in self._watched.values() if each.health.is_active)
        return next((ProviderDns(each.interface, each.path.resolvers) for each in active), None)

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
            {each.interface: each.mtu.limit_bytes for each in self._watched.values() if each.mtu.limit_bytes},
            frozenset(lost if working else ()),
            working[0] if working and lost else "",
            self._shares,
            {mark: each.path.resolvers for mark, each in own.items() if self._shares and each.path.resolvers},
            {mark: each.health.link for mark, each in own.items()},
            frozenset(each.interface for each in self._watched.values() if each.is_dead),
        )

    def _usable_marks(self) -> tuple[int, ...]:
        usable = (mark for mark, each in self._watched.items() if each.health.is_usable)
        return tuple(sorted(usable, key=lambda mark: not self._watched[mark].health.is_active))

    async def _check(self, targets: Sequence[str]) -> None:
        checks = [(each, EchoSocket(each.interface, mark)) for mark, each in self._watched.items()]
        try:
            while True:
                for each, echo in checks:
                    _send(each, echo, targets)
                await asyncio.sleep(TICK_S)
                for each, echo in checks:
                    _receive(each, echo, targets)
                self._evaluate(now_s := time.monotonic())
                wanted = self._exits_with(self._exits.kept_hosts)
                if wanted != self._exits or now_s >= self._search_s:
                    await asyncio.shield(self._install())
        finally:
            for _, echo in checks:
                echo.close()

    def _evaluate(self, now_s: float) -> None:
        providers = [each.health for each in self._watched.values()]
        pairs = {} if all(each.is_verified(now_s) for each in providers) else self._state.pair_states()
        states = {link["name"]: link["state"] for pair in pairs.values() for link in pair["links"]}
        tunnels = {}
        for each in self._watched.values():
            found = [states.get(name, UNKNOWN) for name in (each.health.link, *each.backup_links)]
            tunnels[each.health.link] = next((state for state in found if state in TUNNEL_WORKS), found[0])
        backups = [each for each in self._watched.values() if not each.health.is_active]
        self._judge_quality(now_s)
        evaluate(providers, tunnels, now_s)
        self._balance(now_s)
        for each in self._watched.values():
            each.is_dead = each.health.state == DOWN and tunnels[each.health.link] not in TUNNEL_WORKS
        for each in (each for each in backups if each.health.is_active):
            each.mtu.next_s = min(each.mtu.next_s, now_s + REPLY_WITHIN_S)
        report = [
            {"link": link, **_reported(each)}
            for each in self._watched.values()
            for link in (each.health.link, *each.backup_links)
        ]
        if report != self.report:
            self.report = report
            self._state.report_soon()
            self._state.pass_due.set()

    def _tunnel(self, each: _Watched) -> LinkCondition:
        """Return the condition of a provider's tunnel, preferably of one that works."""
        found = [self._state.conditions.get(name) for name in (each.health.link, *each.backup_links)]
        return next((one for one in found if one and one.state in TUNNEL_WORKS), found[0] or LinkCondition())

    def _judge_quality(self, now_s: float) -> None:
        known = [
            (each, *self._links[name])
            for each in self._watched.values()
            if (name := each.health.link) in self._links
        ]
        rates_bps = {link.name: self._state.rates_of(pair, link).down_bps for _, pair, link in known}
        fit = (each.health for each, _, _ in known if each.health.state == UP and not each.health.is_metered)
        best_bps = max((rates_bps[health.link] for health in fit), default=0)
        for each, _, link in known:
            has_slowed = rates_bps[link.name] < SLOWED_SHARE * min(link.rate_bps, best_bps)
            each.quality.judge(now_s, self._tunnel(each), has_slowed=has_slowed)
            each.health.is_impaired = bool(each.quality.impairment)

    def _balance(self, now_s: float) -> None:
        """Distribute the hosts by the configured bandwidths, which a standby gateway knows too."""
        known = {mark: each for mark, each in self._watched.items() if each.health.link in self._links}
        weights = {mark: self._links[each.health.link][1].rate_bps for mark, each in known.items()}
        active = next((mark for mark, each in known.items() if each.health.is_active), None)
        working = []
        if active and any(pair.internet and pair.internet.balances for pair, _ in self._links.values()):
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
        own_ms, active_ms = self._tunnel(each).empty_rtt_ms, self._tunnel(active).empty_rtt_ms
        extra_ms = own_ms - active_ms if own_ms and active_ms else 0
        most_ms = EXTRA_RTT_MS * (RTT_HYSTERESIS if each.health.is_sharing else 1)
        return extra_ms <= most_ms and is_equal(each.health, active.health, now_s)


def _hosts_elsewhere(exits: Exits, marks: Sequence[int]) -> dict[int, frozenset[str]]:
    """Return the hosts with open connections through some providers, which would not get their new ones."""
    hosts = {
        mark: frozenset(each for each in open_hosts(mark) if exits.mark_of(each) != mark) for mark in marks
    }
    return {mark: each for mark, each in hosts.items() if each}


def _reported(each: _Watched) -> dict[str, object]:
    health, mtu = each.health, {"mtu_bytes": each.mtu.limit_bytes} if each.mtu.limit_bytes else {}
    more = {"is_sharing": health.is_sharing, "impairment": each.quality.impairment}
    facts = {"state": health.state, "is_active": health.is_active, "has_route": health.has_route}
    return {**facts, **mtu, **{name: value for name, value in more.items() if value}}


def _send(each: _Watched, echo: EchoSocket, targets: Sequence[str]) -> None:
    health, now_s = each.health, time.monotonic()
    for target in health.due_targets(targets, now_s) if health.has_route else ():
        echo.send(target, now_s)
        if target == health.responder:
            each.quality.record_request(target, now_s)
    if health.state == UP and now_s >= each.mtu.next_s and each.path.interface_bytes:
        interval_s = MTU_INTERVAL_S[health.is_metered, health.is_active]
        for size_bytes in each.mtu.due(now_s, each.path.interface_bytes, interval_s):
            echo.send(health.responder, now_s, size_bytes)


def _receive(each: _Watched, echo: EchoSocket, targets: Sequence[str]) -> None:
    # In reverse, so that the fastest target is the one to be pinged next.
    now_s = time.monotonic()
    for reply in reversed(list(echo.replies(now_s))):
        if reply.sender in targets and reply.size_bytes:
            each.mtu.record_reply(reply.size_bytes)
        elif reply.sender in targets:
            each.health.record_reply(reply.sender, reply.delay_s)
            each.quality.record_reply(reply.sender, now_s - reply.delay_s, reply.delay_s)
