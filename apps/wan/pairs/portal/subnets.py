"""The virtual subnets of a site pair: those that users give, those that follow from LAN networks, and their checks."""

from bisect import bisect, insort
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import lru_cache
from ipaddress import ip_interface, ip_network
from itertools import chain
from typing import Final, NamedTuple

from django.db import connection
from django.db.models import Func, JSONField, QuerySet

from apps.wan.bonding.portal.host_specs import SUBFLOW_LIMIT
from apps.wan.formats.pair_spec import MAX_SUBNETS
from apps.wan.gateway.portal.specs import interfaces_of, proxy_addresses
from apps.wan.ipsec.portal.models import IpsecPeer
from apps.wan.lan.engine.values import PROXY_POOL, placeholder_of
from apps.wan.lan.portal.models import LanNetwork
from apps.wan.pairs.portal.drafts import Draft, Subnet, gateways_of
from apps.wan.pairs.portal.models import SitePair, VirtualSubnet
from apps.wan.routing.portal.site_routes import routing_lock
from apps.wan.shared.engine.addresses import of_version, version_of
from apps.wan.zones.engine.rules import TRUSTED
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.base.bulk_sql import grouped
from nfvportal.portal.inventory.models import Interface
from nfvportal.portal.inventory.services import model_errors_raised

# Subnets get their links in the order of their indexes, so these come after all others.
PROXY_INDEXES: Final = range(240, 256)
# One lookup in the index for each prefix. Without the offset, PostgreSQL may compare every prefix with every row.
_OVERLAPPING: Final = """
    SELECT found.id, found.pair_id FROM unnest(%s::inet[]) AS wanted,
    LATERAL (SELECT id, pair_id FROM wan_virtualsubnet WHERE prefix::inet && wanted OFFSET 0) AS found
"""
_Span = tuple[tuple[int, int], tuple[int, int]]


class _Taken(NamedTuple):
    """A network, or an address in it, that a virtual subnet must not overlap."""

    span: _Span
    address: str
    owner: str


def subnets_of(pair: SitePair, *, is_automatic: bool = False) -> list[Subnet]:
    """Return the virtual subnets that users have given a pair, or the automatic ones."""
    return [
        Subnet(row.index, row.prefix, row.is_default, row.home.link if row.home else None, row.origin)
        for row in pair.subnets.all()
        if bool(row.origin) == is_automatic
    ]


def automatic_add(drafts: Sequence[Draft]) -> None:
    """Add a subnet for each LAN network of a branch, and an address for the TCP proxy on each further link.

    The proxy gets at least one, which keeps its connections open while the networks are renumbered.
    """
    rows = LanNetwork.objects.filter(gateway__in=[draft.pair.gateway_a_id for draft in drafts])
    networks, free = grouped(rows, "gateway_id"), _free_proxy_prefixes()
    held = defaultdict[int, dict[str, None]](dict)
    proxies = _proxy_subnets().filter(pair__gateway_a__in=list(networks)).order_by("index", "prefix")
    for gateway_id, prefix in proxies.values_list("pair__gateway_a", "prefix"):
        held[gateway_id][prefix] = None
    for draft in drafts:
        pk = draft.pair.gateway_a_id
        draft.subnets = _with_automatic(draft, networks[pk], chain(held[pk], free))


def _with_automatic(
    draft: Draft, networks: Sequence[LanNetwork], proxy_prefixes: Iterator[str]
) -> list[Subnet]:
    """The automatic subnets so far keep their index and preferred link."""
    pair, given, links = draft.pair, draft.subnets, draft.links
    before = subnets_of(draft.stored, is_automatic=True) if draft.stored else ()
    networks = sorted(networks, key=lambda row: row.zone != TRUSTED)
    if not networks:
        return list(given)
    foremost = {prefix for each in networks if each.zone == networks[0].zone for prefix in each.prefixes}
    subnets, indexes = list(given), {each.index for each in given}
    kept = {each.prefix: each for each in before if each.index not in indexes}

    def add(prefix: str, origin: str, choices: range) -> None:
        taken = {each.index for each in (*subnets, *kept.values())}
        old = kept.get(prefix) or Subnet(next(index for index in choices if index not in taken), prefix)
        has_default = of_version(version_of(prefix), (each.prefix for each in subnets if each.is_default))
        is_default = prefix in foremost and not has_default
        subnets.append(
            replace(old, is_default=is_default, home=old.home if old.home in links else None, origin=origin)
        )

    for prefix in (prefix for network in networks for prefix in network.prefixes):
        if all(each.prefix != prefix for each in given):
            add(prefix, VirtualSubnet.NETWORK, range(1, PROXY_INDEXES[0]))
    spread = of_version(4, (each.prefix for each in subnets if each.is_default or not each.origin))
    proxy_count = max(1, min(len(links), SUBFLOW_LIMIT) - len(spread))
    for _, prefix in zip(range(proxy_count), proxy_prefixes, strict=False):
        add(prefix, VirtualSubnet.PROXY, PROXY_INDEXES)
    has_ipv6 = of_version(6, (each.prefix for each in subnets if each.is_default))
    if pair.spreads_flows and has_ipv6 and not pair.name_servers:
        for prefix in [each.prefix for each in subnets if each.origin == VirtualSubnet.PROXY]:
            add(placeholder_of(prefix), VirtualSubnet.PROXY, PROXY_INDEXES)
    return subnets


def _proxy_subnets() -> QuerySet[VirtualSubnet]:
    return VirtualSubnet.objects.order_by().filter(origin=VirtualSubnet.PROXY, prefix__endswith="/32")


def _free_proxy_prefixes() -> Iterator[str]:
    """Yield the free ones. Without any, the proxy uses fewer links."""
    routing_lock()
    taken = set(_proxy_subnets().values_list("prefix", flat=True))
    yield from (prefix for address in PROXY_POOL.hosts() if (prefix := f"{address}/32") not in taken)


def subnets_check(drafts: Sequence[Draft]) -> None:
    """Refuse virtual subnets that their pair cannot have.

    Raises:
        InvalidInputError: names ``virtual_subnets`` or the field of one of them, or ``has_tcp_proxy``, which needs an
            address of the gateway in one of them.
    """
    for draft in drafts:
        _values_check(draft.subnets)
    pairs = [draft.pair for draft in drafts]
    stored, peers, own = _branch_networks(drafts), _peer_networks(pairs), _own_networks(pairs)
    interfaces = interfaces_of(pair for pair in pairs if pair.has_tcp_proxy)
    # By headquarters. They do not overlap each other, so only two of them can be next to a new one.
    accepted = defaultdict[int, list[_Taken]](list)
    for draft in drafts:
        pair, hub = draft.pair, draft.pair.gateway_b_id
        wanted = [_taken(subnet.prefix, f"site pair {pair}") for subnet in draft.subnets]
        places = (bisect(accepted[hub], each) for each in wanted)
        near = [each for at in places for each in accepted[hub][max(0, at - 1) : at + 1]]
        _together_check(draft, [*stored[hub], *near, *peers[pair.gateway_a_id], *peers[hub], *own[hub]])
        _needs_check(draft, interfaces)
        for each in wanted:
            insort(accepted[hub], each)


def _values_check(subnets: Sequence[Subnet]) -> None:
    if not 1 <= len(subnets) <= MAX_SUBNETS:
        words = (
            f"must be 1 to {MAX_SUBNETS} subnets of the branch, e.g. 10.1.1.0/24, unless it has a LAN network"
        )
        raise InvalidInputError("virtual_subnets", words)
    for at, subnet in enumerate(subnets):
        with model_errors_raised(f"virtual_subnets[{at}]."):
            VirtualSubnet(index=subnet.index, prefix=subnet.prefix).clean_fields(exclude=["pair"])


def _together_check(draft: Draft, known: list[_Taken]) -> None:
    """Check a pair's subnets against each other, and against the networks that its gateways know."""
    pair, subnets, links = draft.pair, draft.subnets, draft.links
    indexes: set[int] = set()
    for at, subnet in enumerate(subnets):
        field = f"virtual_subnets[{at}]" if not subnet.origin else "networks"
        network, (first, last) = ip_network(subnet.prefix), _span(subnet.prefix)
        if clash := next((each for each in known if first <= each.span[1] and each.span[0] <= last), None):
            other = ip_interface(clash.address).network
            words = f"{network} overlaps {other} of {clash.owner}; virtual subnets must not overlap"
            raise InvalidInputError(f"{field}.prefix", words)
        if subnet.index in indexes:
            raise InvalidInputError(f"{field}.index", f"{subnet.index} is listed twice")
        if subnet.home is not None and subnet.home not in links:
            raise InvalidInputError(
                f"{field}.home", f"must be one of {', '.join(link.name for link in links)}"
            )
        if subnet.is_default and of_version(
            network.version, (other.prefix for other in subnets[:at] if other.is_default)
        ):
            raise InvalidInputError(
                f"{field}.is_default", "only one virtual subnet per IP version can be the default"
            )
        if pair.name_servers and network.version == 6 and network.prefixlen != 64:
            raise InvalidInputError(f"{field}.prefix", "must be a /64 for address autoconfiguration (SLAAC)")
        known.append(_taken(subnet.prefix, "this site pair"))
        indexes.add(subnet.index)


def _branch_networks(drafts: Sequence[Draft]) -> Mapping[int, list[_Taken]]:
    """Return, by headquarters, the subnets of other pairs that overlap those of some drafts."""
    prefixes = [subnet.prefix for draft in drafts for subnet in draft.subnets]
    with connection.cursor() as cursor:
        cursor.execute(_OVERLAPPING, [prefixes])
        found = cursor.fetchall()
    replaced = {draft.pair.pk for draft in drafts}
    # Joined only now, so that the lookup above uses its index whatever the planner's statistics are.
    others = VirtualSubnet.objects.filter(pk__in=[pk for pk, pair_id in found if pair_id not in replaced])
    networks = defaultdict(list)
    for hub, prefix, name in others.values_list("pair__gateway_b", "prefix", "pair__name"):
        networks[hub].append(_taken(prefix, f"site pair {name}"))
    return networks


def _peer_networks(pairs: Sequence[SitePair]) -> Mapping[int, list[_Taken]]:
    """Return, by gateway, the networks behind its IPsec peers."""
    peers = IpsecPeer.objects.order_by().filter(gateway__in=gateways_of(pairs))
    networks = defaultdict[int, list[_Taken]](list)
    for gateway_id, name, behind in peers.values_list("gateway", "name", "prefixes"):
        networks[gateway_id].extend(_taken(prefix, f"IPsec peer {name}") for prefix in behind)
    return networks


def _own_networks(pairs: Sequence[SitePair]) -> Mapping[int, list[_Taken]]:
    """Return, by headquarters, the networks of its interfaces and its LAN."""
    hubs = {pair.gateway_b_id: pair.gateway_b for pair in pairs}
    networks = defaultdict[int, list[_Taken]](list)
    interfaces = Interface.objects.order_by().filter(device__in=hubs)
    lans = LanNetwork.objects.order_by().filter(gateway__in=hubs)
    lans = lans.annotate(
        addresses=Func("address", "address6", function="jsonb_build_array", output_field=JSONField())
    )
    for hub, name, addresses in interfaces.values_list("device", "name", "addresses").union(
        lans.values_list("gateway", "interface", "addresses"), all=True
    ):
        networks[hub].extend(_taken(each, f"interface {hubs[hub].name}:{name}") for each in addresses if each)
    return networks


def _taken(address: str, owner: str) -> _Taken:
    return _Taken(_span(address), address, owner)


@lru_cache(maxsize=8192)  # a headquarters may have an interface for each private line
def _span(address: str) -> _Span:
    """Return the first and last address of a network, each as IP version and number."""
    network = ip_interface(address).network
    return (network.version, int(network.network_address)), (network.version, int(network.broadcast_address))


def _needs_check(draft: Draft, interfaces: Mapping[int, Sequence[Interface]]) -> None:
    """Refuse what virtual subnets, links and settings would lack together."""
    pair, subnets, links = draft.pair, draft.subnets, draft.links
    routed = (end for link in links if link.tunnel_port is None for end in (link.a, link.b))
    for end in routed if of_version(6, (subnet.prefix for subnet in subnets)) else ():
        if not of_version(6, end.addresses):
            words = f"for IPv6, {end} needs an IPv6 address in the inventory, or its link needs a tunnel"
            raise InvalidInputError("virtual_subnets", words)
    if pair.name_servers and not any(subnet.is_default for subnet in subnets):
        raise InvalidInputError(
            "name_servers", "DHCP needs a default virtual subnet to assign addresses from"
        )
    if pair.has_tcp_proxy:
        proxy_addresses(pair, [subnet.prefix for subnet in subnets], interfaces)
