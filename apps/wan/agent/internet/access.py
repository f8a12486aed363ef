"""Internet access on a gateway: a routing table per provider, health checks, and the rules of ``rules.py``."""

import asyncio
import logging
import re
import time
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from apps.wan.agent.internet.health_probes import EchoSocket
from apps.wan.agent.internet.rules import (
    FROM_TUNNEL_MARK,
    TABLE,
    UNTRANSLATED_MARK,
    Networks,
    branch_guard,
    branch_rules,
    headquarters_guard,
    headquarters_rules,
)
from apps.wan.agent.shared.learned_names import LearnedNames
from apps.wan.agent.shared.marks import id_of, provider_mark
from apps.wan.agent.shared.part import GatewayState
from apps.wan.agent.shared.uplinks import Uplinks, look_around
from apps.wan.engine.addresses import EVERYWHERE
from apps.wan.engine.internet_policy import LOCAL
from apps.wan.engine.provider_health import TICK_S, Provider, evaluate
from apps.wan.formats.pair_spec import ClassAccess, InternetPolicy, PairSpec, QueuedClass, Tunnel
from nfvportal.agent.guard import Guard
from nfvportal.agent.role import end_task
from nfvportal.lib.errors import InvalidInputError
from nfvportal.linux.netfilter import delete_connections
from nfvportal.linux.netlink import ROUTE_BLACK_HOLE, Netlink, Route, Rule
from nfvportal.linux.nftables import NftTable
from nfvportal.linux.numbers import (
    BGP_PROTOCOL,
    INTERNET_FALLBACK_RULES,
    INTERNET_MARKS,
    INTERNET_PROTOCOL,
    INTERNET_RULE,
)
from nfvportal.linux.policy_routes import BLACK_HOLE_METRIC, PolicyRoutes
from nfvportal.linux.sysctls import loosen_filters
from nfvportal.linux.uplinks import KnownUplinks

logger = logging.getLogger(__name__)
# How nft reports an expression whose module is missing.
KERNEL_LACKS = re.compile(
    "Could not process rule: (No such file|Operation not supported)|Protocol not supported"
)


class InternetAccess:
    """Keeps Internet access equal to the site pairs' policies. For the event loop's thread."""

    def __init__(self, state: GatewayState, state_dir: Path) -> None:
        self.report: list[dict[str, object]] = []
        self._state = state
        self._table, self._guard = NftTable(TABLE), Guard(state_dir, "internet")
        self._routes = PolicyRoutes("Internet", INTERNET_PROTOCOL, INTERNET_MARKS)
        self._uplinks = KnownUplinks()
        self._names = LearnedNames()
        # By mark, the preferred one first.
        self._providers: dict[int, Provider] = {}
        self._monitored: object = None
        self._monitor: asyncio.Task[None] | None = None
        self._branch: tuple[InternetPolicy, Networks] | None = None
        self._hub_rules = ""
        self._installed_marks: list[int] = []
        self._installing = asyncio.Lock()
        self._is_removed = False

    async def reconcile(
        self, pairs: Collection[PairSpec], uplinks: Uplinks, *, is_active: bool = True
    ) -> None:
        """Install what these pairs need, and remove the rest.

        Args:
            is_active: ``False`` on a standby gateway, which has the firewall but checks no providers.

        Raises:
            InvalidInputError: the device lacks nftables, or its kernel rejects the rules.
            OSError: a netlink request failed.
        """
        managed = [pair for pair in pairs if pair.internet]
        if not managed and self._is_removed:
            return
        self._is_removed = False
        branch = next((pair for pair in managed if pair.side == "a"), None)
        policy = self._with_learned_names(branch)
        tunnels = _internet_tunnels(branch) if branch and policy and policy.uses(LOCAL) and is_active else {}
        routed = await asyncio.to_thread(self._route, branch if is_active else None)
        await self._monitor_providers(tunnels, policy.targets if policy else ())
        if branch:
            self._update_providers(branch, routed)
        networks = (
            await asyncio.to_thread(_networks, pairs, [branch] if branch else managed, uplinks)
            if managed
            else None
        )
        backhauled = [pair for pair in managed if pair.side == "b"]
        self._branch = (policy, networks) if policy and networks else None
        self._hub_rules = headquarters_rules(backhauled, networks) if backhauled and networks else ""
        self._evaluate(time.monotonic())
        await self._install()
        closed = branch_guard(self._guard.table, *self._branch) if self._branch else ""
        closed += (
            headquarters_guard(self._guard.table, backhauled, networks) if backhauled and networks else ""
        )
        await asyncio.to_thread(self._guard.ensure, closed)
        if managed:
            await asyncio.to_thread(delete_connections, UNTRANSLATED_MARK)
        self._is_removed = not managed

    async def close(self) -> None:
        """Stop the health checks. The kernel keeps using the active provider."""
        self._names.reconcile([])
        await self._monitor_providers({}, ())

    def _with_learned_names(self, branch: PairSpec | None) -> InternetPolicy | None:
        """Return a branch's policy, with the addresses that its classes' DNS names have so far."""
        if branch is None or branch.internet is None:
            self._names.reconcile([])
            return None
        classes = tuple(QueuedClass(each.mode, 1.0, each.match) for each in branch.internet.classes)
        (learned,) = self._names.reconcile([replace(branch, classes=classes)])
        return replace(
            branch.internet, classes=tuple(ClassAccess(each.name, each.match) for each in learned.classes)
        )

    def _route(self, branch: PairSpec | None) -> set[int]:
        """Keep a routing table for each provider and for replies through the tunnels; return those with a route."""
        routes, rules, anywhere = set(), set(), EVERYWHERE[4]
        tunnels = _internet_tunnels(branch).values() if branch else ()
        for at, tunnel in enumerate(tunnels):
            mark = provider_mark(tunnel)
            rules.add(Rule(anywhere, mark, INTERNET_RULE, INTERNET_PROTOCOL, mark=mark))
            rules.add(Rule(anywhere, mark, INTERNET_FALLBACK_RULES[at], INTERNET_PROTOCOL))
            if uplink := self._uplinks.find(tunnel.underlay, router=tunnel.router):
                route = Route(anywhere, mark, 0, INTERNET_PROTOCOL, oif=uplink.index)
                routes.add(replace(route, gateway=uplink.router, source=uplink.source))
        if branch and (index := branch.default_subnet(4)) and anywhere not in branch.remote_prefixes:
            mark = FROM_TUNNEL_MARK
            rules.add(Rule(anywhere, mark, INTERNET_RULE, INTERNET_PROTOCOL, mark=mark))
            routes.add(Route(anywhere, mark, id_of(branch.number, index), INTERNET_PROTOCOL))
            routes.add(Route(anywhere, mark, 0, INTERNET_PROTOCOL, BLACK_HOLE_METRIC, ROUTE_BLACK_HOLE))
        loosen_filters({tunnel.underlay for tunnel in tunnels})
        refused = self._routes.ensure(routes, rules).refused
        return {route.table for route in routes} - refused.keys()

    async def _monitor_providers(self, tunnels: Mapping[str, Tunnel], targets: Sequence[str]) -> None:
        """Restart the health checks if the uplinks or the targets have changed."""
        uplinks = [(provider_mark(tunnel), link, tunnel.underlay) for link, tunnel in tunnels.items()]
        if (uplinks, targets) == self._monitored and not (self._monitor and self._monitor.done()):
            return
        monitor, self._monitor, self._monitored = self._monitor, None, None
        async with self._installing:
            await end_task(monitor)
        self._providers = {mark: Provider(link) for mark, link, _ in uplinks}
        if uplinks:
            interfaces = {mark: interface for mark, _, interface in uplinks}
            self._monitor = asyncio.create_task(self._check_health(interfaces, targets), name="wan-internet")
        self._monitored = uplinks, targets

    def _update_providers(self, branch: PairSpec, routed: Collection[int]) -> None:
        metered = {link.name for link in branch.links if link.idle_s}
        for mark, each in self._providers.items():
            each.has_route = mark in routed
            each.is_metered, each.is_drained = each.link in metered, each.link in branch.drained

    async def _check_health(self, interfaces: Mapping[int, str], targets: Sequence[str]) -> None:
        checks = [(self._providers[mark], EchoSocket(name, mark)) for mark, name in interfaces.items()]
        try:
            while True:
                now_s = time.monotonic()
                for provider, echo in checks:
                    for target in provider.due_targets(targets, now_s) if provider.has_route else ():
                        echo.send(target, now_s)
                await asyncio.sleep(TICK_S)
                now_s = time.monotonic()
                for provider, echo in checks:
                    # In reverse, so that the fastest target is the one to be pinged next.
                    for sender, delay_s in reversed(list(echo.replies(now_s))):
                        if sender in targets:
                            provider.record_reply(sender, delay_s)
                self._evaluate(now_s)
                if self._usable_marks() != self._installed_marks:
                    try:
                        await self._install()
                    except InvalidInputError as error:
                        logger.warning("could not change the Internet provider: %s", error)
        finally:
            for _, echo in checks:
                echo.close()

    def _evaluate(self, now_s: float) -> None:
        providers = self._providers.values()
        states = {} if all(each.is_verified(now_s) for each in providers) else self._state.pair_states()
        evaluate(
            providers,
            {link["name"]: link["state"] for pair in states.values() for link in pair["links"]},
            now_s,
        )
        report: list[dict[str, object]] = [
            {"link": each.link, "state": each.state, "is_active": each.is_active, "has_route": each.has_route}
            for each in providers
        ]
        if report != self.report:
            self.report = report
            self._state.report_soon()

    def _usable_marks(self) -> list[int]:
        usable = (mark for mark, each in self._providers.items() if each.is_usable)
        return sorted(usable, key=lambda mark: not self._providers[mark].is_active)

    async def _install(self) -> None:
        async with self._installing:
            marks = self._installed_marks = self._usable_marks()
            text = (branch_rules(*self._branch, marks) if self._branch else "") + self._hub_rules
            try:
                await asyncio.to_thread(self._table.ensure, text)
            except OSError as error:
                limit = f"cannot be set up: {error}"
                if KERNEL_LACKS.search(limit):
                    limit = f"needs a kernel with nft_masq, nft_ct, nft_fib and nft_reject on this device ({error})"
                raise InvalidInputError("internet_access", limit[:400]) from error


def _internet_tunnels(pair: PairSpec) -> dict[str, Tunnel]:
    return {link.name: link.tunnel for link in pair.links if link.tunnel and not link.tunnel.source}


def _networks(pairs: Collection[PairSpec], managed: Collection[PairSpec], uplinks: Uplinks) -> Networks:
    """Return the gateway's networks, with the uplinks of the ``managed`` pairs."""
    marks = {
        tunnel.underlay: provider_mark(tunnel)
        for pair in managed
        for tunnel in _internet_tunnels(pair).values()
        if tunnel.underlay in uplinks.networks
    }
    with Netlink() as kernel:
        around = look_around(kernel, marks)
        learned = [route.prefix for route in kernel.routes(BGP_PROTOCOL)]
    internal = {
        *learned,
        *around.connected,
        *(prefix for prefix, index in around.routed if index not in around.uplinks),
    }
    for pair in pairs:
        internal.update(pair.branch_prefixes, pair.remote_prefixes)
        internal.update(pair.internet.remote_prefixes if pair.internet else ())
    links = [link for pair in pairs for link in pair.links]
    tunnels = (link.tunnel for link in links if link.tunnel)
    return Networks(
        marks,
        frozenset(network for name in marks for network in uplinks.networks[name]),
        frozenset(internal - set(EVERYWHERE.values())),
        frozenset(link.interface for link in links),
        frozenset(tunnel.port for tunnel in tunnels if tunnel.source or not tunnel.endpoint),
        any(EVERYWHERE[4] in pair.remote_prefixes for pair in managed),
    )
