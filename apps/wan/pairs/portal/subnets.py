"""The virtual subnets of a site pair: those that users give, those that follow from LAN networks, and their checks."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache, partial
from ipaddress import ip_interface, ip_network
from typing import Final

from django.core.exceptions import ValidationError
from django.db.models import Func, JSONField

from apps.wan.bonding.portal.host_specs import SUBFLOW_LIMIT, Network
from apps.wan.formats.pair_spec import MAX_SUBNETS
from apps.wan.gateway.portal.specs import interfaces_of, proxy_addresses
from apps.wan.ipsec.portal.models import IpsecPeer
from apps.wan.lan.engine.values import PROXY_POOL, placeholder_of
from apps.wan.lan.portal.models import LanNetwork
from apps.wan.pairs.portal.models import SitePair, VirtualSubnet, prefix_overlaps
from apps.wan.routing.portal.site_routes import routing_lock
from apps.wan.shared.engine.addresses import of_version, version_of
from apps.wan.zones.engine.rules import TRUSTED
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.inventory.models import Interface, Link

# Subnets get their links in the order of their indexes, so these come after all others.
PROXY_INDEXES: Final = range(240, 256)


@dataclass(frozen=True, slots=True)
class Subnet:
    """A virtual subnet as people enter it; ``home`` is left to the planner when empty."""

    index: int
    prefix: str
    is_default: bool = False
    home: Link | None = None
    origin: str = VirtualSubnet.USER


def subnets_of(pair: SitePair, *, is_automatic: bool = False) -> list[Subnet]:
    """Return the virtual subnets that users have given a pair, or the automatic ones."""
    return [
        Subnet(row.index, row.prefix, row.is_default, row.home.link if row.home else None, row.origin)
        for row in pair.subnets.all()
        if bool(row.origin) == is_automatic
    ]


def with_automatic(
    pair: SitePair, given: Sequence[Subnet], links: Sequence[Link], before: Sequence[Subnet] = ()
) -> list[Subnet]:
    """Add a subnet for each LAN network of the branch, and an address for the TCP proxy on each further link.

    The proxy gets at least one, which keeps its connections open while the networks are renumbered.

    Args:
        before: the automatic subnets so far, which keep their index and preferred link.
    """
    networks = sorted(
        LanNetwork.objects.filter(gateway=pair.gateway_a_id), key=lambda row: row.zone != TRUSTED
    )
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
    for _, prefix in zip(range(proxy_count), _proxy_prefixes(pair), strict=False):
        add(prefix, VirtualSubnet.PROXY, PROXY_INDEXES)
    has_ipv6 = of_version(6, (each.prefix for each in subnets if each.is_default))
    if pair.spreads_flows and has_ipv6 and not pair.name_servers:
        for prefix in [each.prefix for each in subnets if each.origin == VirtualSubnet.PROXY]:
            add(placeholder_of(prefix), VirtualSubnet.PROXY, PROXY_INDEXES)
    return subnets


def _proxy_prefixes(pair: SitePair) -> Iterator[str]:
    """Yield those that the branch has, then free ones. Without any, the proxy uses fewer links."""
    rows = VirtualSubnet.objects.filter(origin=VirtualSubnet.PROXY, prefix__endswith="/32")
    rows = rows.order_by("index", "prefix")
    yield from dict.fromkeys(rows.filter(pair__gateway_a=pair.gateway_a_id).values_list("prefix", flat=True))
    routing_lock()
    taken = set(rows.order_by().values_list("prefix", flat=True))
    yield from (prefix for address in PROXY_POOL.hosts() if (prefix := f"{address}/32") not in taken)


def subnets_check(pair: SitePair, subnets: Sequence[Subnet], links: Sequence[Link]) -> None:
    """Refuse virtual subnets that the pair cannot have.

    Raises:
        InvalidInputError: names ``virtual_subnets`` or the field of one of them, or ``has_tcp_proxy``, which needs an
            address of the gateway in one of them.
    """
    if not 1 <= len(subnets) <= MAX_SUBNETS:
        words = (
            f"must be 1 to {MAX_SUBNETS} subnets of the branch, e.g. 10.1.1.0/24, unless it has a LAN network"
        )
        raise InvalidInputError("virtual_subnets", words)
    for at, subnet in enumerate(subnets):
        row = VirtualSubnet(index=subnet.index, prefix=subnet.prefix)
        _clean(partial(row.clean_fields, exclude=["pair"]), f"virtual_subnets[{at}].")
    known = _networks_in_use(pair, [subnet.prefix for subnet in subnets])
    indexes: set[int] = set()
    for at, subnet in enumerate(subnets):
        field = f"virtual_subnets[{at}]" if not subnet.origin else "networks"
        network = ip_network(subnet.prefix)
        if clash := next((item for item in known if item[0].overlaps(network)), None):
            words = f"{network} overlaps {clash[0]} of {clash[1]}; virtual subnets must not overlap"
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
        known.append((network, "this site pair"))
        indexes.add(subnet.index)
    _needs_check(pair, subnets, links)


def _networks_in_use(pair: SitePair, prefixes: Sequence[str]) -> list[tuple[Network, str]]:
    """Return the networks at a pair's headquarters gateway that overlap some prefixes, each with its owner."""
    found = dict(VirtualSubnet.objects.order_by().filter(prefix_overlaps(prefixes)).values_list("pk", "pair"))
    known: list[tuple[Network, str]] = []
    # Joined only now, so that the lookup above uses its index whatever the planner's statistics are.
    if others := [pk for pk, pair_id in found.items() if pair_id != pair.pk]:
        taken = VirtualSubnet.objects.filter(pk__in=others, pair__gateway_b=pair.gateway_b_id)
        known += [
            (ip_network(prefix), f"site pair {name}")
            for prefix, name in taken.values_list("prefix", "pair__name")
        ]
    peers = IpsecPeer.objects.order_by().filter(gateway__in=(pair.gateway_a_id, pair.gateway_b_id))
    for name, behind in peers.values_list("name", "prefixes"):
        known += [(ip_network(prefix), f"IPsec peer {name}") for prefix in behind]
    wanted = [_span(prefix) for prefix in prefixes]
    interfaces = Interface.objects.order_by().filter(device=pair.gateway_b_id)
    lans = LanNetwork.objects.order_by().filter(gateway=pair.gateway_b_id)
    lans = lans.annotate(
        addresses=Func("address", "address6", function="jsonb_build_array", output_field=JSONField())
    )
    for name, addresses in interfaces.values_list("name", "addresses").union(
        lans.values_list("interface", "addresses"), all=True
    ):
        for address in filter(None, addresses):
            first, last = _span(address)
            if any(first <= high and low <= last for low, high in wanted):
                known.append((ip_interface(address).network, f"interface {pair.gateway_b.name}:{name}"))
    return known


@lru_cache(maxsize=8192)  # a headquarters may have an interface for each private line
def _span(address: str) -> tuple[tuple[int, int], tuple[int, int]]:
    """Return the first and last address of a network, each as IP version and number."""
    network = ip_interface(address).network
    return (network.version, int(network.network_address)), (network.version, int(network.broadcast_address))


def _needs_check(pair: SitePair, subnets: Sequence[Subnet], links: Sequence[Link]) -> None:
    """Refuse what virtual subnets, links and settings would lack together."""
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
        proxy_addresses(pair, [subnet.prefix for subnet in subnets], interfaces_of([pair]))


def _clean(check: Callable[[], None], path: str = "") -> None:
    """Run a model's own checks; what they find names the field."""
    try:
        check()
    except ValidationError as error:
        field, messages = next(iter(error.message_dict.items()))
        raise InvalidInputError("" if field == "__all__" else path + field, " ".join(messages)) from error
