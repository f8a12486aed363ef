"""Brings a peer into its canonical form, and checks it against its gateway. Functions raise ``InvalidInputError``."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from ipaddress import IPv4Interface, ip_interface, ip_network
from itertools import combinations

from django.db.models import Q

from apps.wan.formats.ipsec_spec import MAX_NARROW_PAIRS, MAX_PEERS, MAX_PREFIXES, MAX_PROPOSALS
from apps.wan.gateway.portal.specs import TUNNEL_ADDRESSES
from apps.wan.ipsec.engine import values
from apps.wan.ipsec.portal.certificates import credentials_check
from apps.wan.ipsec.portal.models import CERTIFICATE, TUNNEL_STEMS, IpsecPeer
from apps.wan.lan.engine.values import HEADQUARTERS_POOL, PROXY_POOL, parse_label
from apps.wan.pairs.portal.models import VirtualSubnet, WanLink, prefix_overlaps
from apps.wan.shared.engine.site_prefixes import containing
from nfvportal.common.checks import list_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.notations import list_items
from nfvportal.portal.inventory.models import TUNNEL_PORTS

Owned = tuple[str, str]


def peer_clean(peer: IpsecPeer) -> None:
    """Check everything but its secrets."""
    peer.name = parse_label("name", peer.name)
    others = list(peer.gateway.ipsec_peers.exclude(pk=peer.pk))
    if len(others) >= MAX_PEERS:
        raise InvalidInputError("gateway", f"can have at most {MAX_PEERS} IPsec peers")
    if any(each.name == peer.name for each in others):
        raise InvalidInputError("name", f"{peer.gateway} already has a peer {peer}")
    peer.prefixes = _each("prefixes", peer.prefixes, values.parse_network, MAX_PREFIXES)
    peer.local_prefixes = _each("local_prefixes", peer.local_prefixes, values.parse_network, MAX_PREFIXES)
    peer.ike_proposals = _each("ike_proposals", peer.ike_proposals, values.parse_ike_proposal, MAX_PROPOSALS)
    peer.esp_proposals = _each("esp_proposals", peer.esp_proposals, values.parse_esp_proposal, MAX_PROPOSALS)
    peer.local_id = peer.local_id and values.parse_identity("local_id", peer.local_id)
    if peer.has_narrow_selectors and peer.remote_as:
        raise InvalidInputError("has_narrow_selectors", "must be off with BGP")
    if peer.has_narrow_selectors and len(peer.prefixes) * len(peer.local_prefixes) > MAX_NARROW_PAIRS:
        raise InvalidInputError(
            "has_narrow_selectors", f"allows at most {MAX_NARROW_PAIRS} pairs of networks"
        )
    for stem in TUNNEL_STEMS:
        _tunnel_clean(peer, stem)
    _tunnels_check(peer, others)
    _networks_check(peer, others)


def secrets_check(peer: IpsecPeer) -> None:
    """Check the secrets and certificates."""
    for name in peer.needed_secrets:
        if not peer.secret(name):
            raise InvalidInputError(name, "is required")
    if peer.authentication == CERTIFICATE:
        credentials_check(peer.certificate, peer.secret("private_key"), peer.ca_certificate, peer.local_id)
        return
    for name in peer.needed_secrets:
        values.parse_key(name, peer.secret(name))
    for name in ("certificate", "ca_certificate"):
        if getattr(peer, name):
            raise InvalidInputError(name, "must be empty with a pre-shared key")


def _each(field: str, value: object, parse: Callable[[str, object], str], most: int) -> list[str]:
    listed = list_items(value) if isinstance(value, str) else value
    return list(dict.fromkeys(parse(field, item) for item in list_of(field, listed, 1, most)))


def _tunnel_clean(peer: IpsecPeer, stem: str) -> None:
    parsers = {
        "address": values.parse_endpoint,
        "remote_id": values.parse_identity,
        "uplink": lambda field, value: value,
        "inside_address": values.parse_inside_address,
    }
    is_used = not stem or bool(peer.second_address)
    for name, parse in parsers.items():
        if value := getattr(peer, stem + name):
            if not is_used:
                raise InvalidInputError(stem + name, "needs the second tunnel's address")
            setattr(peer, stem + name, parse(stem + name, value))
    if is_used and bool(getattr(peer, f"{stem}inside_address")) != bool(peer.remote_as):
        limit = (
            "is required with BGP" if peer.remote_as else "must be empty without BGP, which needs a remote AS"
        )
        raise InvalidInputError(f"{stem}inside_address", limit)


def _tunnels_check(peer: IpsecPeer, others: Sequence[IpsecPeer]) -> None:
    """strongSwan distinguishes tunnels by the peer's address and identity."""
    ports = list(peer.gateway.uplinks.values_list("interface__name", flat=True))
    known = [(other, each) for other in others for each in other.tunnels]
    for tunnel in peer.tunnels:
        if tunnel.uplink and tunnel.uplink not in ports:
            raise InvalidInputError(
                f"{tunnel.stem}uplink",
                f"must be empty, or an uplink ({', '.join(sorted(ports)) or 'it has none'})",
            )
        for other, each in known:
            for name in ("address", "remote_id"):
                if getattr(each, name).lower() == getattr(tunnel, name).lower():
                    raise InvalidInputError(
                        tunnel.stem + name, f"is already used by a tunnel of peer {other}"
                    )
        for other in (*others, peer):
            if prefix := containing(tunnel.address, other.prefixes):
                raise InvalidInputError(f"{tunnel.stem}address", f"must not be in {prefix} of peer {other}")
        if tunnel.inside_address:
            taken = [(one.inside_address, f"peer {other}") for other, one in known if one.inside_address]
            taken += [(each, f"peer {other}") for other in (*others, peer) for each in other.prefixes]
            taken += [
                *_site_networks(peer, [tunnel.inside_address]),
                *_link_addresses(peer, tunnel.inside_address),
            ]
            taken += [(str(each), "the TCP proxy") for each in (PROXY_POOL, HEADQUARTERS_POOL)]
            _apart_check(f"{tunnel.stem}inside_address", [tunnel.inside_address], taken)
        known.append((peer, tunnel))


def _networks_check(peer: IpsecPeer, others: Sequence[IpsecPeer]) -> None:
    for field in ("prefixes", "local_prefixes"):
        for first, second in combinations(getattr(peer, field), 2):
            _apart_check(field, [first], [(second, "the same list")])
    taken = list(_site_networks(peer, peer.prefixes))
    for other in others:
        taken += [(each, f"peer {other}") for each in other.prefixes]
        for tunnel in other.tunnels:
            taken += [(each, f"peer {other}") for each in (tunnel.address, tunnel.inside_address) if each]
    # A summary such as 10.0.0.0/8 may contain the peer's networks, but not the other way round.
    summaries = [(each, "the local networks") for each in peer.local_prefixes]
    for pair in peer.gateway.pairs_a.all():
        summaries += [(each, f"site pair {pair.name}") for each in pair.remote_prefixes]
    taken += [each for each in summaries if containing(each[0], peer.prefixes)]
    _apart_check("prefixes", peer.prefixes, taken)


def _site_networks(peer: IpsecPeer, prefixes: Iterable[str]) -> Iterator[Owned]:
    """Yield the networks at the gateway, and those of its branches that overlap some prefixes."""
    gateway = peer.gateway
    for network in gateway.lan_networks.all():
        yield from ((each, f"network {network}") for each in network.prefixes)
    for interface in gateway.interfaces.all():
        yield from ((each, f"interface {interface.name}") for each in interface.addresses)
    for neighbour in gateway.bgp_neighbours.all():
        yield from ((each, f"BGP neighbour {neighbour.address}") for each in neighbour.accepted)
    yield from ((each.prefix, "a static route") for each in gateway.static_routes.all())
    is_near = Q(pair__gateway_a=gateway) | Q(pair__gateway_b=gateway)
    networks = [str(ip_interface(each).network) for each in prefixes]
    subnets = VirtualSubnet.objects.filter(is_near, prefix_overlaps(networks))
    yield from ((each, f"site pair {name}") for each, name in subnets.values_list("prefix", "pair__name"))


def _link_addresses(peer: IpsecPeer, inside_address: str) -> Iterator[Owned]:
    """Yield the gateway's own tunnels that have their addresses in the same network."""
    first = TUNNEL_PORTS[0] + (int(IPv4Interface(inside_address).network[0]) - int(TUNNEL_ADDRESSES)) // 2
    if first in TUNNEL_PORTS:
        is_near = Q(pair__gateway_a=peer.gateway) | Q(pair__gateway_b=peer.gateway)
        links = WanLink.objects.filter(is_near, link__tunnel_port__in=(first, first + 1))
        yield from ((inside_address, f"link {name}") for name in links.values_list("link__name", flat=True))


def _apart_check(field: str, prefixes: Iterable[str], taken: Sequence[Owned]) -> None:
    for prefix in prefixes:
        for other, owner in taken:
            if ip_network(prefix, strict=False).overlaps(ip_network(other, strict=False)):
                raise InvalidInputError(field, f"{prefix} overlaps {other} of {owner}")
