"""Prefix delegation as a part of a gateway. It fills in the networks' addresses, which all later parts then follow."""

import asyncio
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final

from apps.wan.diagnostics.engine.diagnosis import Result
from apps.wan.formats.lan_ipv6 import changing_among, subnet_of
from apps.wan.formats.lan_spec import LanSpec, Network
from apps.wan.formats.uplink_spec import UplinkSpec
from apps.wan.internet.engine.policy import LOCAL
from apps.wan.lan.agent.delegation.client import DelegationClient
from apps.wan.shared.agent.part import Delegation, GatewayState, Part
from apps.wan.shared.agent.uplinks import own_policy
from apps.wan.shared.engine.site_prefixes import containing
from apps.wan.uplinks.engine.provider_health import DOWN
from apps.wan.zones.engine.rules import named_ipv6
from nfvportal.agent.role import RoleContext
from nfvportal.datapath.linux.trace_records import Trace
from nfvportal.datapath.linux.uplinks import find_ipv6_router

# A provider gets so long to answer before a network without a prefix is a fault.
PATIENCE_S: Final = 60.0
_NO_ROUTER: Final = (
    "{} has no IPv6 router; if its line works, let the system accept router advertisements there"
)


class DelegationPart(Part):
    """Asks each provider for a prefix while this gateway is the active one, and breaks out locally."""

    name = "ipv6_subnet"
    is_site_wide = True

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._folder = context.state_dir / "delegation"
        self._clients = {each.name: DelegationClient(each) for each in self._folder.glob("*")}
        self._problems: Mapping[str, str] = {}
        self._report: Mapping[str, object] = {}
        self._named: Sequence[str] = ()
        self._complete_s = time.monotonic()

    async def reconcile(self) -> None:
        """Keep the clients, and give each network its subnet of the first provider that has one for it."""
        state, uplinks = self.state, self._asking()
        try:
            if uplinks or self._clients:
                state.delegations = await asyncio.to_thread(self._ask, uplinks)
        finally:  # a new spec has no addresses yet
            lan = self.with_addresses(state.settings.lan)
            if lan is not state.settings.lan:
                state.settings, state.is_new = replace(state.settings, lan=lan), True
        subnets = [self._state_of(each) for each in lan.networks if uplinks and each.ipv6_subnet is not None]
        report = {"delegations": list(self._uplink_states()), "ipv6_subnets": subnets} if subnets else {}
        state.has_news |= report != self._report
        self._report = report
        if state.is_new:
            self._named = named_ipv6(lan.rules, lan.groups or {})
        state.set_findings(self, [*self._findings(subnets), *self._changing_rules()])

    def with_addresses(self, lan: LanSpec) -> LanSpec:
        """Return LAN settings with the delegated addresses; the same object if it has them."""
        networks = tuple(replace(each, delegated=self._address_of(each, lan)) for each in lan.networks)
        return lan if networks == lan.networks else replace(lan, networks=networks)

    def report(self) -> Mapping[str, object]:
        """Return the prefix of each uplink and network, or why it has none."""
        return self._report

    def explain(self, trace: Trace) -> Mapping[str, object]:
        """Return the uplink by which a packet from the Internet arrives: that of its destination's provider."""
        packet, state = trace.packet, self.state
        owners = [
            name for name, each in state.delegations.items() if containing(packet.destination, [each.prefix])
        ]
        is_wrong = packet.interface in state.uplinks.networks and owners and packet.interface not in owners
        return {"arrival_interface": owners[0]} if is_wrong else {}

    async def withdraw(self) -> None:
        """End the clients."""
        self.state.delegations, self._report = await asyncio.to_thread(self._ask, ()), {}

    def _asking(self) -> Sequence[UplinkSpec]:
        """Return the uplinks to ask, in an order that no outage changes: a new prefix ends all connections."""
        state = self.state
        if not state.is_active or all(each.ipv6_subnet is None for each in state.settings.lan.networks):
            return ()
        policy = own_policy(state.settings, state.specs_of(state.described))
        uplinks = state.own_uplinks if policy and policy.mode == LOCAL else ()
        return sorted(uplinks, key=lambda each: each.is_metered)

    def _ask(self, uplinks: Sequence[UplinkSpec]) -> dict[str, Delegation]:
        for name in self._clients.keys() - {each.name for each in uplinks}:
            self._clients[name].remove()
            del self._clients[name]
        delegations, problems = {}, {}
        for each in uplinks:
            client = self._clients.setdefault(each.name, DelegationClient(self._folder / each.name))
            try:
                problems[each.name] = client.keep(self.state.settings.lan.client_id, each.number)
            except OSError as error:
                problems[each.name] = str(error)
            if prefix := client.prefix():
                delegations[each.name] = Delegation(prefix, find_ipv6_router(each.name, each.router))
        self._problems = problems
        return delegations

    def _offered(self, network: Network, lan: LanSpec) -> str:
        """Return the prefix for a network; empty if no provider has one."""
        fixed = {prefix for each in lan.networks for prefix in each.fixed_prefixes}
        subnets = (subnet_of(each.prefix, network.ipv6_subnet) for each in self.state.delegations.values())
        return next((each for each in subnets if each and each not in fixed), "")

    def _address_of(self, network: Network, lan: LanSpec) -> str:
        """The chains would not recognise the hosts in a prefix that they do not know yet."""
        prefix = self._offered(network, lan)
        is_usable = prefix and network.inspected_prefix in (None, prefix)
        return prefix.replace("/", "1/") if is_usable else ""

    def _uplink_states(self) -> Iterator[Mapping[str, str]]:
        for name, problem in self._problems.items():
            own = self.state.delegations.get(name)
            lack = _NO_ROUTER.format(name) if own and not own.route else ""
            line = self.state.ipv6_lines.get(name)
            health = {"health": line.state} if line else {}
            yield {"name": name, "prefix": own.prefix if own else "", "problem": problem or lack, **health}

    def _failed(self) -> set[str]:
        """Return the uplinks of which only the IPv6 is down. The others have an alarm of their own."""
        down = {name for name, each in self.state.ipv6_lines.items() if each.state == DOWN}
        return down - self.state.down_providers()

    def _problem_of(self, network: Network) -> str:
        """Return why a network that has its prefix does not reach the Internet."""
        delegations, failed = self.state.delegations.items(), self._failed()
        routed = {
            name for name, each in delegations if each.route and subnet_of(each.prefix, network.ipv6_subnet)
        }
        if not routed:
            return "no uplink with a prefix has an IPv6 router"
        reserves = {name for name, each in self.state.ipv6_lines.items() if each.is_in_reserve}
        if routed & failed and routed <= failed | reserves:
            return f"IPv6 health checks get no reply through {', '.join(sorted(routed & failed))}"
        return ""

    def _state_of(self, network: Network) -> Mapping[str, str]:
        delegations = self.state.delegations.values()
        prefix = self._offered(network, self.state.settings.lan)
        if network.delegated:
            problem = self._problem_of(network)
        elif prefix:
            problem = f"it takes {prefix} once the portal has given that to the service chains"
        elif delegations:
            prefixes = ", ".join(each.prefix for each in delegations)
            problem = (
                f"subnet {network.ipv6_subnet} does not fit into {prefixes}, or a network has it already"
            )
        else:
            problem = next(filter(None, self._problems.values()), "no provider has delegated a prefix")
        return {"name": network.name, "prefix": prefix, "problem": problem}

    def _changing_rules(self) -> Iterator[Result]:
        """The portal refuses such a rule, unless it is older than the delegation."""
        fixed = [prefix for each in self.state.settings.lan.networks for prefix in each.fixed_prefixes]
        delegations = [each.prefix for each in self.state.delegations.values()]
        if delegations and (prefix := changing_among(self._named, delegations, fixed)):
            words = f"A zone rule names {prefix}, and stops matching when the provider changes that prefix."
            yield Result("lan", "failed", words, "The site's Security tab says what to write instead.")

    def _findings(self, subnets: Sequence[Mapping[str, str]]) -> list[Result]:
        faults = [
            f"The network {each['name']} has no IPv6 Internet: {each['problem']}."
            for each in subnets
            if each["problem"]
        ]
        faults += (
            f"The uplink {name} gets no reply to its IPv6 health checks." for name in sorted(self._failed())
        )
        if not faults:
            self._complete_s = time.monotonic()
        fix = "See IPv6 from providers on the site's LAN tab."
        is_lasting = time.monotonic() > self._complete_s + PATIENCE_S
        return [Result("lan", "failed", each, fix) for each in faults if is_lasting]
