"""The part of a gateway's spec that configures its own site."""

from collections import defaultdict
from collections.abc import Collection, Iterable
from dataclasses import replace
from itertools import chain, filterfalse

from django.db.models import Q
from django.utils.crypto import salted_hmac

from apps.wan.formats.lan_spec import (
    HEADQUARTERS,
    NO_LAN,
    PROVIDERS,
    Dhcp,
    Dns,
    Forward,
    Host,
    LanSpec,
    Network,
    StaticRoute,
)
from apps.wan.formats.lan_spec import PublicAddress as PublicAddressSpec
from apps.wan.formats.pair_spec import PairSpec
from apps.wan.forwards.portal.specs import exits_of, forwards_of, open_ports_of
from apps.wan.lan.engine.values import headquarters_prefix, is_proxy_subnet, parse_range
from apps.wan.lan.portal.models import (
    DhcpReservation,
    LanNetwork,
    LanReport,
    LanSettings,
    PortForward,
    PublicAddress,
)
from apps.wan.pairs.portal.models import SitePair, VirtualSubnet
from apps.wan.routing.portal.models import behind_routers
from apps.wan.routing.portal.specs import RoutingSpecs
from apps.wan.shared.engine.site_prefixes import containing, is_default_route, without
from apps.wan.zones.engine.rules import ZoneRule, rules_of
from nfvportal.portal.inventory.models import Device, Site
from nfvportal.portal.inventory.ports import inspected_ports
from nfvportal.portal.inventory.site_networks import name_filters
from nfvportal.portal.lists.groups import groups_named
from nfvportal.portal.lists.selectors import current_digests


def counts_usage(settings: LanSettings | None, *, has_networks: bool) -> bool:
    """Whether a gateway counts. One that has no LAN settings at all does not, so that an upgrade starts no records."""
    return settings.counts_usage if settings and settings.pk else has_networks


def site_prefixes(names: Collection[str]) -> dict[str, tuple[str, ...]]:
    """Return the networks of those of some sites that exist, without the branches that a remote prefix covers."""
    if not names:
        return {}
    found: dict[str, set[str]] = {
        name: set() for name in Site.objects.filter(name__in=names).values_list("name", flat=True)
    }
    subnets = VirtualSubnet.objects.filter(pair__gateway_a__site__name__in=names).exclude(
        origin=VirtualSubnet.PROXY
    )
    for name, prefix in subnets.values_list("pair__gateway_a__site__name", "prefix"):
        found[name].add(prefix)
    remote = SitePair.objects.order_by().filter(gateway_b__site__name__in=names).distinct()
    branches = _branch_prefixes(names)
    listed = {
        (name, prefix)
        for name, prefixes in remote.values_list("gateway_b__site__name", "remote_prefixes")
        for prefix in filterfalse(is_default_route, prefixes)
    }
    for name, prefix in listed:
        found[name].update(without(prefix, branches[name]))
    for name, prefix in behind_routers("gateway__site__name", gateway__site__name__in=names):
        found[name].add(prefix)
    for row in LanNetwork.objects.filter(gateway__site__name__in=names).select_related("gateway__site"):
        found[row.gateway.site.name].update(row.prefixes)
    return {name: tuple(sorted(prefixes)) for name, prefixes in found.items()}


def _branch_prefixes(names: Collection[str]) -> defaultdict[str, list[str]]:
    """Return the virtual subnets and learned prefixes of the branches of each of some sites."""
    found: defaultdict[str, list[str]] = defaultdict(list)
    pairs = SitePair.objects.order_by().filter(gateway_b__site__name__in=names)
    subnets = pairs.filter(subnets__isnull=False).values_list("gateway_b__site__name", "subnets__prefix")
    headquarters = "gateway__pairs_a__gateway_b__site__name"
    for name, prefix in (*subnets, *behind_routers(headquarters, **{f"{headquarters}__in": names})):
        found[name].append(prefix)
    return found


def groups_of(rules: Iterable[ZoneRule]) -> dict[str, tuple[str, ...]]:
    """Return the members of the groups that some rules name."""
    return groups_named({each for rule in rules for each in rule.references})


class LanSpecs:
    """The LAN settings of some gateways, read in a constant number of queries.

    Args:
        routing: of those gateways at least.
        standing_by: those whose site has a standby gateway.
    """

    def __init__(
        self,
        gateway_ids: Collection[int],
        routing: RoutingSpecs,
        standing_by: Collection[int],
    ) -> None:
        self._networks = networks = routing.networks
        self._routes = routing.static_routes
        rows = LanSettings.objects.filter(gateway__in=gateway_ids).select_related(
            "zone_policy", "gateway__site"
        )
        self._settings = {row.gateway_id: row for row in rows}
        policies = {row.zone_policy for row in self._settings.values() if row.zone_policy}
        self._rules = {each.pk: rules_of(each.rules) for each in policies}
        self._sites = site_prefixes(
            {name for rules in self._rules.values() for each in rules for name in each.names("site")}
        )
        served = [pk for pk in gateway_ids if networks.get(pk)]
        self._filters = name_filters(
            {pk: {row.name: row.current_prefixes for row in networks[pk]} for pk in served}
        )
        named = {name for rules in self._rules.values() for each in rules for name in each.names("list")}
        self._digests = current_digests(
            named | {name for own in self._filters.values() for each in own for name in each.lists}
        )
        self._reservations: defaultdict[int, list[Host]] = defaultdict(list)
        for row in DhcpReservation.objects.filter(gateway__in=served):
            host = Host(row.mac, row.address, row.name, row.ipv6_suffix, row.ipv6_open_ports)
            self._reservations[row.gateway_id].append(host)
        self._delegating = {pk for pk in served if any(row.ipv6_subnet is not None for row in networks[pk])}
        with_chains = Device.objects.filter(pk__in=self._delegating).exclude(roles=["wan.gateway"])
        self._inspected = {each.pk for each in with_chains if inspected_ports(each)}
        reports = LanReport.objects.filter(gateway__in=set(served).intersection(standing_by))
        self._leases = dict(reports.values_list("gateway", "leases"))
        branches = SitePair.objects.filter(gateway_b__in=gateway_ids).values("gateway_a")
        self._forwards: defaultdict[int, list[PortForward]] = defaultdict(list)
        for forward in PortForward.objects.filter(
            Q(gateway__in=gateway_ids) | Q(via=HEADQUARTERS, gateway__in=branches)
        ):
            self._forwards[forward.gateway_id].append(forward)
        self._public: defaultdict[int, list[PublicAddress]] = defaultdict(list)
        for address in PublicAddress.objects.filter(gateway__in=gateway_ids):
            self._public[address.gateway_id].append(address)
        references = [each.references for each in chain(*self._rules.values())]
        references += (each.references for each in chain(*self._forwards.values()))
        self._groups = groups_named(set().union(*references))

    def records_hosts(self, gateway_id: int) -> bool:
        """Whether records of a site's hosts may leave its gateway: unless its usage was turned off."""
        return gateway_id not in self._settings or self._settings[gateway_id].counts_usage

    def spec(
        self, gateway_id: int, pairs: Iterable[tuple[SitePair, PairSpec]], *, is_standby: bool
    ) -> LanSpec:
        """Return a gateway's spec. It omits reservations and forwards whose address is in no network of the site."""
        networks, row = self._networks.get(gateway_id, ()), self._settings.get(gateway_id)
        own = [each for network in networks for each in network.prefixes]
        routes, public = self._routes[gateway_id], self._public[gateway_id]
        own += (each.prefix for each in routes)
        served = [network.prefixes[0] for network in networks if network.has_dhcp]
        reserved = tuple(each for each in self._reservations[gateway_id] if containing(each.address, served))
        relayed: dict[int, list[Forward]] = {}
        for pair, spec in pairs:
            own += (
                spec.branch_prefixes
                if spec.side == "a"
                else filterfalse(is_default_route, pair.remote_prefixes)
            )
            if networks and spec.side == "b":
                own.append(headquarters_prefix(gateway_id))
            for each in self._forwards.get(pair.gateway_a_id, ()) if spec.side == "b" else ():
                if (
                    each.via == HEADQUARTERS
                    and pair.branch.is_managed
                    and containing(each.target, spec.branch_prefixes)
                ):
                    relayed[each.pk] = [
                        replace(one, name=f"{each.name}@{pair.name}", via=PROVIDERS)
                        for one in forwards_of(each, self._groups)
                    ]
        rows = [each for each in self._forwards.get(gateway_id, ()) if containing(each.target, own)]
        forwards = [one for each in rows for one in forwards_of(each, self._groups)]
        forwards += (
            one for each in public if each.host and containing(each.host, own) for one in open_ports_of(each)
        )
        rules = self._rules[row.zone_policy_id] if row and row.zone_policy_id else ()
        named = {name for each in rules for name in each.names("site")}
        references = {each for rule in rules for each in rule.references}
        leases = self._leases.get(gateway_id, ()) if is_standby else ()
        filters = tuple(self._filters.get(gateway_id, ())) if row is None or row.has_resolver else ()
        lists = {name for each in rules for name in each.names("list")}.union(
            *(each.lists for each in filters)
        )
        return LanSpec(
            networks=tuple(_network(each, is_inspected=gateway_id in self._inspected) for each in networks),
            reservations=reserved,
            leases=tuple(Host(each["mac"], each["address"], each["name"]) for each in leases),
            dns=Dns(row.has_resolver, row.domain, tuple(row.name_servers), tuple(row.forwarded_domains))
            if row
            else Dns(),
            rules=rules,
            sites={name: prefixes for name, prefixes in self._sites.items() if name in named} or None,
            forwards=tuple(chain(forwards, *relayed.values())),
            proxy_addresses=tuple(
                sorted({each[:-3] for each in own if is_proxy_subnet(each) and ":" not in each})
            ),
            counts_usage=counts_usage(row, has_networks=bool(networks)),
            helpers=tuple(sorted(set(row.connection_helpers))) if row else (),
            blocked_hosts=tuple(row.blocked_hosts) if row else (),
            filters=filters,
            lists={name: self._digests[name] for name in sorted(lists & self._digests.keys())} or None,
            groups={name: self._groups.get(name, ()) for name in sorted(references)} or None,
            time_zone=row.gateway.site.time_zone if row and any(each.schedule for each in rules) else "",
            routes=tuple(StaticRoute(each.prefix, each.via) for each in routes),
            public_addresses=tuple(PublicAddressSpec(each.uplink, each.address) for each in public),
            exits=tuple(exits_of(public, row.exits if row else (), networks)),
            serves_time=bool(row and row.serves_time),
            client_id=_client_id(gateway_id) if gateway_id in self._delegating else NO_LAN.client_id,
        )


def _client_id(gateway_id: int) -> str:
    return salted_hmac("wan DHCPv6 client", str(gateway_id), algorithm="sha256").hexdigest()[:32]


def _network(row: LanNetwork, *, is_inspected: bool) -> Network:
    first, last = parse_range("dhcp_range", row.dhcp_range, row.address)
    dhcp = Dhcp(first, last, row.lease_minutes, tuple(row.dhcp_options)) if row.has_dhcp else None
    place = row.name, row.interface, row.address, row.zone, row.vlan or 0, row.address6
    inspected = row.delegated_prefix if is_inspected and row.ipv6_subnet is not None else None
    return Network(*place, dhcp, row.ipv6_subnet, inspected)
