"""Internet access on a gateway: a routing table per provider, and the rules of ``rules.py``."""

import asyncio
import logging
import re
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from apps.wan.formats.batches import Columns
from apps.wan.formats.gateway_spec import GatewaySettings
from apps.wan.formats.ipsec_spec import peer_prefixes
from apps.wan.formats.lan_spec import PROVIDERS
from apps.wan.formats.link_feedback import with_avoided
from apps.wan.formats.pair_spec import ClassAccess, InternetPolicy, PairSpec, QueuedClass
from apps.wan.formats.uplink_spec import UplinkSpec
from apps.wan.internet.agent.ipv6_checks import Ipv6Way
from apps.wan.internet.agent.ipv6_rules import delegated_of
from apps.wan.internet.agent.providers import ProviderPath, Providers
from apps.wan.internet.agent.rules import (
    FROM_TUNNEL_MARKS,
    LATE_PACKETS_S,
    REVERSED_MARK,
    TABLE,
    Networks,
    branch_guard,
    branch_rules,
    headquarters_guard,
    headquarters_rules,
    name_sets,
)
from apps.wan.internet.agent.turned_off import classify_again
from apps.wan.internet.engine.policy import HEADQUARTERS, LOCAL, OFF, ipv6_targets
from apps.wan.lan.engine.values import host_address
from apps.wan.shared.agent.learned_names import LearnedNames
from apps.wan.shared.agent.marks import HEADQUARTERS_MARK, UNTRANSLATED_MARK, id_of, provider_mark
from apps.wan.shared.agent.part import GatewayState
from apps.wan.shared.agent.resolvers import ProviderResolvers
from apps.wan.shared.agent.uplinks import (
    Uplinks,
    look_around,
    managed_branches,
    own_policy,
    own_uplinks,
    wireguard_underlays,
)
from apps.wan.shared.engine.addresses import EVERYWHERE
from nfvportal.agent.guard import Guard
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.netfilter import delete_connections
from nfvportal.datapath.linux.netlink import ROUTE_BLACK_HOLE, Netlink, Route, Rule
from nfvportal.datapath.linux.nftables import NftTable
from nfvportal.datapath.linux.numbers import (
    BGP_PROTOCOL,
    INTERNET_CONNECTIONS,
    INTERNET_FALLBACK_RULES,
    INTERNET_MARKS,
    INTERNET_PROTOCOL,
    INTERNET_RULE,
)
from nfvportal.datapath.linux.policy_routes import BLACK_HOLE_METRIC, PolicyRoutes
from nfvportal.datapath.linux.sysctls import loosen_filters
from nfvportal.datapath.linux.uplinks import KnownUplinks

logger = logging.getLogger(__name__)
# How nft reports an expression whose module is missing.
KERNEL_LACKS = re.compile(
    "Could not process rule: (No such file|Operation not supported)|Protocol not supported"
)


class InternetAccess:
    """Follows the gateway's Internet policy, and translates for its branches. For the event loop's thread."""

    def __init__(self, state: GatewayState, state_dir: Path, sample: Callable[[Columns], None]) -> None:
        self.providers = Providers(state, self._follow_providers, sample)
        self._state = state
        self._table, self._guard = NftTable(TABLE), Guard(state_dir, "internet")
        self._routes = PolicyRoutes("Internet", INTERNET_PROTOCOL, INTERNET_MARKS)
        self._uplinks, self._resolvers = KnownUplinks(), ProviderResolvers()
        self._names = LearnedNames()
        self._branch: tuple[InternetPolicy, Networks] | None = None
        self._classes: Sequence[QueuedClass] = ()
        self._hub_rules = ""
        self._marks: set[int] = set()
        self._installing = asyncio.Lock()
        self._is_removed = self._is_backhauled = False
        self._late_until_s = 0.0
        self._configured: InternetPolicy | None = None

    async def reconcile(
        self,
        settings: GatewaySettings,
        pairs: Collection[PairSpec],
        uplinks: Uplinks,
        *,
        is_active: bool = True,
    ) -> None:
        """Install what the gateway and these pairs need, and remove the rest.

        Args:
            is_active: ``False`` on a standby gateway, which has the rules but checks no providers.

        Raises:
            InvalidInputError: the device lacks nftables, or its kernel rejects the rules.
            OSError: a netlink request failed.
        """
        own, configured = own_uplinks(settings, pairs), own_policy(settings, pairs)
        backhauled = [pair for pair in pairs if pair.internet and pair.side == "b"]
        managed = bool(configured or backhauled)
        if not (managed or own) and self._is_removed:
            return
        self._is_removed, state = False, self._state
        is_changed, self._configured = self._configured not in (None, configured), configured
        branch, configured = managed_branches(pairs), self._with_learned_names(configured)
        policy = configured and (
            configured.without_headquarters() if state.is_headquarters_lost else configured
        )
        routed, returning = (own, branch) if is_active else ((), [])
        paths = await asyncio.to_thread(self._route, routed, returning, uplinks, is_managed=bool(policy))
        await self._watch_providers(routed, configured, paths)
        state.internet_mode, state.provider_dns = (policy.mode, self.providers.dns) if policy else ("", None)
        networks = await asyncio.to_thread(_networks, pairs, own, uplinks) if managed else None
        is_backhauled = bool(policy and policy.uses(HEADQUARTERS))
        if self._is_backhauled:
            self._late_until_s = time.monotonic() + LATE_PACKETS_S
        networks = networks and replace(
            networks,
            internal=networks.internal.union(peer_prefixes(settings.ipsec_peers)),
            delegated=delegated_of(settings.lan, state.delegations)
            if policy and policy.mode == LOCAL
            else None,
            has_ipsec=bool(settings.ipsec_peers),
            shared=state.shared_uplinks,
            chosen=settings.lan.exits,
            forwards=[each for each in state.settings.lan.forwards if each.via != PROVIDERS],
            is_headquarters=bool(backhauled),
            has_left_headquarters=not is_backhauled and time.monotonic() < self._late_until_s,
        )
        self._branch = (policy, networks) if policy and networks else None
        steered = [with_avoided(pair, state.feedback.get(pair.number, {})) for pair in branch[:1]]
        self._classes = [each for pair in steered for each in pair.classes]
        self._hub_rules = headquarters_rules(backhauled, networks) if backhauled and networks else ""
        await self._install()
        ways = _ipv6_ways(networks) if networks else {}  # only now do the rules translate their pings
        self.providers.ipv6.follow(ways, ipv6_targets(policy.targets, policy.targets6) if policy else ())
        state.name_sets = name_sets(policy) if policy else {}
        if self._is_backhauled and not is_backhauled:  # they have no NAT, and it cannot be added
            for mark in (HEADQUARTERS_MARK, REVERSED_MARK):
                await asyncio.to_thread(delete_connections, mark)
        self._is_backhauled = is_backhauled
        if is_changed and policy and policy.uses(OFF):
            await asyncio.to_thread(classify_again, policy)
        closed, table = "", self._guard.table
        if networks:
            closed += branch_guard(table, configured.without_headquarters(), networks) if configured else ""
            closed += headquarters_guard(table, backhauled, networks) if backhauled else ""
        await asyncio.to_thread(self._guard.ensure, closed)
        if managed:
            await asyncio.to_thread(delete_connections, UNTRANSLATED_MARK)
        self._is_removed = not (managed or own)

    async def close(self) -> None:
        """Stop the health checks. The kernel keeps using the active provider."""
        self._names.watch(())
        self.providers.ipv6.follow({}, ())
        async with self._installing:
            await self.providers.watch([], ())

    def _with_learned_names(self, policy: InternetPolicy | None) -> InternetPolicy | None:
        """Return a policy with the addresses that its classes' DNS names have so far."""
        classes = [QueuedClass(each.mode, 1.0, each.match) for each in (policy.classes if policy else ())]
        learned = self._names.watch(classes)
        return policy and replace(
            policy, classes=tuple(ClassAccess(each.name, learned[each].match) for each in classes)
        )

    async def _watch_providers(
        self, own: Sequence[UplinkSpec], policy: InternetPolicy | None, paths: Mapping[int, ProviderPath]
    ) -> None:
        """Check the uplinks that break-out, its fallback or the resolver may use, and those that no tunnel checks."""
        state = self._state
        branch = [pair for pair in state.specs_of(state.asked) if pair.side == "a"]
        branch.sort(key=lambda pair: (not pair.internet, pair.number))
        is_used = policy is not None and (
            policy.without_headquarters().uses(LOCAL)
            or (state.settings.lan.has_resolver and policy.mode != OFF)
        )
        probed = set() if is_used else wireguard_underlays(branch)
        targets = policy.targets if policy else state.settings.targets
        async with self._installing:
            await self.providers.watch([each for each in own if each.name not in probed], targets)
            self.providers.update(branch, paths, balances=bool(policy and policy.balances))

    def _route(
        self, own: Sequence[UplinkSpec], branch: Sequence[PairSpec], uplinks: Uplinks, *, is_managed: bool
    ) -> dict[int, ProviderPath]:
        """Keep a routing table for each provider and for replies through the tunnels; return the routed providers.

        On an unmanaged gateway, only the health checks use them.
        """
        routes, rules, paths, anywhere = set(), set(), {}, EVERYWHERE[4]
        for at, each in enumerate(own):
            mark = provider_mark(each)
            rules.add(Rule(anywhere, mark, INTERNET_RULE, INTERNET_PROTOCOL, mark=mark))
            if is_managed:
                rules.add(Rule(anywhere, mark, INTERNET_FALLBACK_RULES[at], INTERNET_PROTOCOL))
            if uplink := self._uplinks.find(each.name, router=each.router):
                route = Route(anywhere, mark, 0, INTERNET_PROTOCOL, mtu_bytes=self.providers.mtu_bytes(mark))
                routes.add(replace(route, oif=uplink.index, gateway=uplink.router, source=uplink.source))
                with Netlink() as kernel:
                    interface = kernel.link(uplink.interface)
                resolvers = self._resolvers.find(uplink, uplinks.networks.get(uplink.interface, ()))
                paths[mark] = ProviderPath(interface.mtu_bytes if interface else 0, resolvers)
            if (delegation := self._state.delegations.get(each.name)) and (way := delegation.route):
                rules.add(Rule(EVERYWHERE[6], mark, INTERNET_RULE, INTERNET_PROTOCOL, mark=mark))
                routes.add(
                    Route(EVERYWHERE[6], mark, 0, INTERNET_PROTOCOL, oif=way.index, gateway=way.router)
                )
        for mark, pair in _return_marks(branch).items():
            rules.add(Rule(anywhere, mark, INTERNET_RULE, INTERNET_PROTOCOL, mark=mark))
            routes.add(
                Route(anywhere, mark, id_of(pair.number, pair.default_subnet(4) or 0), INTERNET_PROTOCOL)
            )
            routes.add(Route(anywhere, mark, 0, INTERNET_PROTOCOL, BLACK_HOLE_METRIC, ROUTE_BLACK_HOLE))
        loosen_filters({each.name for each in own})
        refused = self._routes.ensure(routes, rules).refused
        if ipv6 := {each for each in routes if each.table in refused and each.prefix == EVERYWHERE[6]}:
            refused = self._routes.ensure(routes - ipv6, rules).refused  # IPv4 must not fail with them
        return {mark: path for mark, path in paths.items() if mark not in refused}

    async def _follow_providers(self) -> None:
        try:
            await self._install()
        except (InvalidInputError, OSError) as error:
            logger.warning("could not change the Internet provider: %s", error)

    async def _install(self) -> None:
        async with self._installing:
            exits = await self.providers.exits()
            text = (
                branch_rules(*self._branch, exits, self._classes) if self._branch else ""
            ) + self._hub_rules
            try:
                await asyncio.to_thread(self._table.ensure, text)
            except OSError as error:
                limit = f"cannot be set up: {error}"
                if KERNEL_LACKS.search(limit):
                    limit = f"needs a kernel with nft_masq, nft_ct, nft_fib and nft_reject on this device ({error})"
                raise InvalidInputError("internet_access", limit[:400]) from error
            lost, self._marks = self._marks - set(exits.marks), set(exits.marks)
            is_fixed = self._state.shared_uplinks or (self._branch and self._branch[1].has_fixed_addresses)
            if (
                is_fixed or self._state.delegations
            ) and exits.marks:  # the kernel does this only for masquerading
                for mark in lost:
                    await asyncio.to_thread(delete_connections, mark)


def _ipv6_ways(networks: Networks) -> dict[str, Ipv6Way]:
    subnets = networks.delegated.subnets if networks.delegated else ()
    return {
        name: Ipv6Way(
            mark,
            {
                host_address(each.prefix, "::1"): each.outside[name]
                for each in subnets
                if name in each.outside
            },
        )
        for name, mark in networks.uplinks.items()
    }


def _return_marks(branch: Sequence[PairSpec]) -> dict[int, PairSpec]:
    """Return the pairs that need a mark to get the replies to what they bring from the Internet, by that mark."""
    return {
        mark: pair
        for mark, pair in zip(FROM_TUNNEL_MARKS, branch, strict=False)
        if pair.default_subnet(4) and (pair.rank or EVERYWHERE[4] not in pair.remote_prefixes)
    }


def _networks(pairs: Collection[PairSpec], own: Sequence[UplinkSpec], uplinks: Uplinks) -> Networks:
    """Return the gateway's networks, with its own uplinks and those at which its branches' Internet traffic arrives."""
    branch = managed_branches(pairs)
    served = (link for pair in pairs if pair.internet and not branch for link in pair.links)
    marks = {link.uplink: INTERNET_CONNECTIONS[link.tunnel.port] for link in served if link.tunnel}
    marks |= {each.name: provider_mark(each) for each in own}
    marks = {name: mark for name, mark in marks.items() if name in uplinks.networks}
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
    return Networks(
        marks,
        frozenset(network for name in marks for network in uplinks.networks[name]),
        frozenset(internal - set(EVERYWHERE.values())),
        frozenset(link.interface for link in links),
        {
            mark: frozenset(link.interface for link in pair.links)
            for mark, pair in _return_marks(branch).items()
        },
    )
