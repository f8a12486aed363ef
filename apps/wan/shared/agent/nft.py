"""How the records of a spec are written in nftables rules."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from ipaddress import IPv4Address, IPv6Address, collapse_addresses, ip_network

from apps.wan.formats.pair_spec import GatewayLink, ReservationSpec
from apps.wan.qos.engine.traffic_classes import Match, ranges_of
from apps.wan.shared.engine.addresses import of_version
from nfvportal.common.inputs.services import Service
from nfvportal.datapath.linux.nftables import FAMILIES, listed, named_set
from nfvportal.datapath.linux.numbers import EXPORT_LOG_GROUP


def place_of(link: GatewayLink, version: int = 4) -> str:
    """Return the interface and next hop of packets that leave by a link."""
    return f'"{link.interface}" . {link.peer_of(version)}'


def prefix_set(name: str, version: int, prefixes: Iterable[str]) -> str:
    """Return a named set with the prefixes of one IP version."""
    return named_set(name, f"ipv{version}_addr; flags interval; auto-merge", of_version(version, prefixes))


def prefix_list(prefixes: Iterable[str]) -> str:
    """Return an anonymous set of some prefixes of one IP version, which may overlap."""
    networks = collapse_addresses(map(ip_network, prefixes))  # type: ignore[type-var]  # of one version
    return listed(map(str, networks))


def interface_set(name: str, interfaces: Iterable[str]) -> str:
    """Return a named set of interfaces."""
    return named_set(name, "ifname", [f'"{each}"' for each in interfaces])


def rejection(version: int, reason: str) -> str:
    """Return the statement that rejects a packet as prohibited."""
    return f'reject with {"icmpv6" if version == 6 else "icmp"} type admin-prohibited comment "{reason}"'


def service_match(service: Service, port: str = "dport") -> str:
    """Return the match of a TCP or UDP service."""
    return (
        f"{service.protocol} {port} {service.ports}" if service.ports else f"meta l4proto {service.protocol}"
    )


def exported(reason: str) -> str:
    """Return the statement that gives the log server a packet. ``reason`` is a ``rule_key``, or the words for it."""
    return f'log prefix "{reason}" group {EXPORT_LOG_GROUP}'


def matches_of(matches: Collection[Match], version: int = 4) -> Iterator[str]:
    """Yield the alternatives of a class. They match a server's replies too."""
    family, address = FAMILIES[version], IPv6Address if version == 6 else IPv4Address
    if dscp := ranges_of(matches, "dscp"):
        yield f"{family} dscp {{ {_words(dscp)} }}"
    for end in ("d", "s"):
        if udp := ranges_of(matches, "udp"):
            yield f"udp {end}port {{ {_words(udp)} }}"
        if tcp := ranges_of(matches, "tcp"):
            yield f"tcp {end}port {{ {_words(tcp)} }}"
        if prefixes := ranges_of(matches, "prefix6" if version == 6 else "prefix"):
            yield f"{family} {end}addr {{ {_words([(address(first), address(last)) for first, last in prefixes])} }}"


def reservation_matches(reservation: ReservationSpec, sender: str, version: int) -> Iterator[str]:
    """Yield the alternatives of a reservation, for the packets that one side sends."""
    family = FAMILIES[version]
    branch, remote = ("s", "d") if sender == "a" else ("d", "s")
    for match in (each for each in reservation.matches if each.applies_to(version)):
        protocol = "58" if (match.protocol, version) == ("icmp", 6) else match.protocol
        values = {
            "meta l4proto": protocol or ("{ tcp, udp }" if match.has_ports else None),
            f"{family} {branch}addr": match.branch_prefix,
            f"{family} {remote}addr": match.remote_prefix,
            f"th {branch}port": match.branch_ports,
            f"th {remote}port": match.remote_ports,
            f"{family} dscp": match.dscp,
        }
        yield " ".join(f"{key} {value}" for key, value in values.items() if value is not None)


def _words(ranges: Sequence[tuple[object, object]]) -> str:
    return ", ".join(f"{first}-{last}" if last != first else str(first) for first, last in ranges)
