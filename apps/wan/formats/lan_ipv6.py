"""What follows from the IPv6 prefixes that a LAN has now: its hosts' addresses, and their open ports."""

from collections.abc import Collection, Iterable, Iterator
from ipaddress import IPv6Network
from typing import NamedTuple

from apps.wan.formats.lan_spec import Host, LanSpec, Network
from apps.wan.internet.engine.policy import PRIVATE
from apps.wan.lan.engine.values import host_address
from apps.wan.shared.engine.addresses import of_version
from apps.wan.shared.engine.site_prefixes import containing, supernets
from nfvportal.common.inputs.services import Service


class Opening(NamedTuple):
    """A service of one host that the Internet may reach."""

    address: str
    service: Service


def subnet_of(delegation: str, number: int | None) -> str:
    """Return the /64 with a number; empty if a delegated prefix is too small for it.

    >>> subnet_of("2001:db8:0:100::/56", 17), subnet_of("2001:db8::/62", 4)
    ('2001:db8:0:111::/64', '')
    """
    whole = IPv6Network(delegation)
    if number is None or number >> (64 - whole.prefixlen):
        return ""
    return f"{whole.network_address + (number << 64)}/64"


def global_prefixes(prefixes: Iterable[str]) -> list[str]:
    """Return those of IPv6 that the Internet routes."""
    return [each for each in of_version(6, prefixes) if not containing(each, PRIVATE)]


def reserved_in(lan: LanSpec, network: Network) -> Iterator[tuple[Host, list[str]]]:
    """Yield the hosts of a network that have IPv6 addresses reserved, each with those."""
    prefixes = of_version(6, network.prefixes)
    for host in lan.reservations if prefixes else ():
        if host.ipv6_suffix and containing(host.address, network.prefixes):
            yield host, [host_address(each, host.ipv6_suffix) for each in prefixes]


def openings(lan: LanSpec) -> list[Opening]:
    """Return the open ports of all hosts with a global address."""
    return [
        Opening(address, Service(*service.split(":")))
        for network in lan.networks
        for host, addresses in reserved_in(lan, network)
        for address in global_prefixes(addresses)
        for service in host.ipv6_open_ports.split()
    ]


def is_partly_named(prefix: str, named: Collection[str]) -> bool:
    """Whether some addresses and prefixes cover a part of a network, but none of them all of it."""
    return supernets(prefix).isdisjoint(named) and any(containing(each, [prefix]) for each in named)


def changing_among(named: Iterable[str], delegations: Collection[str], fixed: Collection[str]) -> str:
    """Return the first of some prefixes that lies in a delegated one, and in no network's fixed one; or empty."""
    return next((each for each in named if containing(each, delegations) and not containing(each, fixed)), "")
