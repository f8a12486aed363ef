"""Finds the site of an address, from the inventory's interfaces and the networks that apps know."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import lru_cache
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from pkgutil import resolve_name
from typing import NamedTuple

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.name_lists import NameFilter
from nfvportal.plugins.registry import registry
from nfvportal.portal.inventory.models import Device, Interface


class Location(NamedTuple):
    """Where an address is.

    Args:
        sites: IDs; none if the address is unknown, several if their networks overlap.
        is_configured: whether a user entered the network. Otherwise a device reported it, perhaps falsely.
    """

    sites: frozenset[int]
    is_configured: bool


class _Network(NamedTuple):
    site: int
    network: IPv4Network | IPv6Network
    is_configured: bool


def locations_of(addresses: Collection[str]) -> dict[str, Location]:
    """Return where each address is. Among configured networks the longest prefix decides; reported ones come after.

    Complexity: the number of addresses times the number of networks.
    """
    # A default route is not a site's network.
    networks = [one for one in _networks() if one.network.prefixlen]
    locations = {}
    for text in addresses:
        address = ip_address(text)
        around = [one for one in networks if address in one.network]
        if configured := [one for one in around if one.is_configured]:
            longest = max(one.network.prefixlen for one in configured)
            around = [one for one in configured if one.network.prefixlen == longest]
        locations[text] = Location(frozenset(one.site for one in around), bool(configured))
    return locations


def routed_networks(device: Device) -> dict[str, str]:
    """Return name -> interface of the LAN networks that a device routes. Those of a disabled app still exist."""
    apps = (app for app in (*registry().manifests, *registry().dormant) if app.routed_networks)
    return {
        name: interface
        for app in apps
        for name, interface in resolve_name(app.routed_networks)(device).items()
    }


def network_prefixes(device: Device) -> dict[str, list[str]]:
    """Return name -> prefixes of the named LAN networks that a device routes."""
    apps = (app for app in (*registry().manifests, *registry().dormant) if app.network_prefixes)
    return {name: each for app in apps for name, each in resolve_name(app.network_prefixes)(device).items()}


def home_prefixes(site_id: int) -> list[str]:
    """Return the prefixes of the hosts that a site's devices serve; at a headquarters, also those of its branches."""
    apps = (app for app in (*registry().manifests, *registry().dormant) if app.home_prefixes)
    return [prefix for app in apps for prefix in resolve_name(app.home_prefixes)(site_id)]


def denied_sources(device: Device) -> list[str]:
    """Return the addresses and prefixes that a device's own firewall denies as sources."""
    apps = (app for app in (*registry().manifests, *registry().dormant) if app.denied_sources)
    return sorted({each for app in apps for each in resolve_name(app.denied_sources)(device)})


@contextmanager
def denials_checked(device_ids: Collection[int]) -> Iterator[None]:
    """Raise ``InvalidInputError`` if the body adds a denied source that another app translates first."""

    def hidden() -> set[tuple[str, str, str]]:
        apps = (app for app in registry().apps.values() if app.hidden_sources and device_ids)
        return {each for app in apps for each in resolve_name(app.hidden_sources)(device_ids)}

    before = hidden()
    yield
    if added := hidden() - before:
        device, prefix, function = min(added)
        limit = f"At {device}, {function} translates {prefix} before this could deny it."
        raise InvalidInputError("", f"{limit} Name a network or MAC address instead.")


def resolver_addresses(device: Device) -> list[str]:
    """Return the addresses at which a device resolves names for its networks."""
    apps = (app for app in (*registry().manifests, *registry().dormant) if app.resolver_addresses)
    return [each for app in apps for each in resolve_name(app.resolver_addresses)(device)]


def name_filters(networks: Mapping[int, Mapping[str, Sequence[str]]]) -> dict[int, list[NameFilter]]:
    """Return the live web filters of some gateways. ``networks``: gateway -> name -> prefixes."""
    found: dict[int, list[NameFilter]] = {}
    for app in (app for app in (*registry().manifests, *registry().dormant) if app.name_filters and networks):
        for gateway_id, each in resolve_name(app.name_filters)(networks):
            found.setdefault(gateway_id, []).append(each)
    return found


def records_hosts(device: Device) -> bool:
    """Whether no app forbids recording what the hosts behind a device do."""
    return all(
        resolve_name(app.records_hosts)(device) for app in registry().apps.values() if app.records_hosts
    )


def _networks() -> Iterator[_Network]:
    rows = Interface.objects.order_by().exclude(addresses=[])
    for site, addresses, is_learned in rows.values_list("device__site", "addresses", "is_learned"):
        yield from (_Network(site, _parsed(address), not is_learned) for address in addresses)
    for function in registry().site_networks:
        yield from (_Network(site, _parsed(prefix), True) for site, prefix in resolve_name(function)())


@lru_cache(maxsize=65_536)
def _parsed(prefix: str) -> IPv4Network | IPv6Network:
    return ip_network(prefix, strict=False)
