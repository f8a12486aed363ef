"""What each network gets from the gateway's resolver.

Only hosts that get all names, unfiltered, ask the resolver itself. The zones' rules redirect the others to a *view*: a
small resolver on a port of its own.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Final, NamedTuple

from apps.wan.formats.lan_spec import MAX_NETWORKS, LanSpec, Network
from apps.wan.formats.remote_spec import REMOTE_INTERFACE
from apps.wan.lan.engine.name_access import Access, name_access
from apps.wan.shared.engine.site_prefixes import containing
from nfvportal.common.name_lists import NameFilter

_PER_NETWORK: Final = 8
VIEW_PORTS: Final = range(20_100, 20_100 + _PER_NETWORK * MAX_NETWORKS)


class View(NamedTuple):
    """``port`` is 0 for hosts that are not redirected. ``filters`` apply to public names."""

    network: Network
    access: Access
    filters: tuple[NameFilter, ...]
    port: int


def filters_of(lan: LanSpec, network: Network) -> tuple[NameFilter, ...]:
    """Return the web filters that the resolver enforces in a network."""
    return tuple(each for each in lan.filters if network.name in each.allowed and lan.has_resolver)


@dataclass(frozen=True)
class _Same:
    """Makes a spec a key of a cache. It holds the spec, so no other object gets its identity meanwhile."""

    identity: int
    lan: LanSpec = field(compare=False)


def views_of(lan: LanSpec, network: Network) -> Mapping[str, View]:
    """Return source prefix -> view, in the order of ``name_access``."""
    return _all_views(_Same(id(lan), lan))[network]


@lru_cache(maxsize=2)  # it reads every rule, and each table and part asks for it
def _all_views(same: _Same) -> dict[Network, dict[str, View]]:
    return {network: _views_of(same.lan, network) for network in same.lan.networks}


def _views_of(lan: LanSpec, network: Network) -> dict[str, View]:
    first, views = VIEW_PORTS[_PER_NETWORK * lan.networks.index(network)], {}
    # A remote device sends all its queries here, also those for what it reaches without the tunnel.
    least = Access.PUBLIC if network.device == REMOTE_INTERFACE else Access.NONE
    neighbours = [
        each.prefixes[0] for each in lan.networks if each.device == network.device and each != network
    ]
    granted = name_access(network.name, network.zone, network.fixed_prefixes, lan.rules, lan, neighbours)
    for prefix, access in ((prefix, own | least) for prefix, own in granted.items()):
        filters = filters_of(lan, network) if Access.PUBLIC in access else ()
        is_redirected = access is not Access.NONE and (bool(filters) or access is not Access.ALL)
        views[prefix] = View(network, access, filters, (first + 2 * access + bool(filters)) * is_redirected)
    return views


def view_of(lan: LanSpec, address: str) -> View | None:
    """Return the view of a host in one of the networks."""
    for network in (each for each in lan.networks if lan.has_resolver and containing(address, each.prefixes)):
        return next(
            view
            for prefix, view in views_of(lan, network).items()
            if not prefix or containing(address, [prefix])
        )
    return None


def answers_over_ipv6(lan: LanSpec, network: Network) -> bool:
    """Whether any IPv6 address in a network's fixed prefix gets names."""
    views = views_of(lan, network)
    usual = view_of(lan, network.fixed_prefixes[-1])
    special = (
        view for prefix, view in views.items() if ":" in prefix and containing(prefix, network.prefixes)
    )
    return any(view and view.access for view in (usual, *special))


def running_views(lan: LanSpec) -> list[View]:
    """Return the views that have a port, each once."""
    views = (each for network in lan.networks if lan.has_resolver for each in views_of(lan, network).values())
    return list({each.port: each for each in views if each.port}.values())
