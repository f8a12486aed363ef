"""What a zone rule that names IPv4 addresses means in IPv6.

A whole network stands for its delegated prefix, and a host for its reserved address. Hosts also make up IPv6 addresses,
so a denial takes all that may be theirs; the other hosts then use IPv4. A rule can name a fixed prefix itself, so
that is allowed nothing by this.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple

from apps.wan.formats.lan_ipv6 import is_partly_named, reserved_in
from apps.wan.formats.lan_spec import LanSpec, Network
from apps.wan.formats.pair_spec import PairSpec
from apps.wan.lan.engine.values import host_address
from apps.wan.shared.engine.addresses import of_version
from apps.wan.shared.engine.site_prefixes import containing, is_default_route, supernets, without
from apps.wan.zones.engine.rules import BY_ADDRESS, Endpoint


class Implied(NamedTuple):
    """The IPv6 hosts in ``prefixes`` apart from the ``spared`` addresses, and all behind ``devices``."""

    prefixes: Collection[str] = ()
    spared: Collection[str] = ()
    devices: Collection[str] = ()

    def has(self, address: str, device: str) -> bool:
        """Whether a host is among them."""
        is_listed = bool(containing(address, self.prefixes)) and address not in self.spared
        return ":" in address and (is_listed or device in self.devices)


class Counterparts:
    """Those at one site."""

    def __init__(self, lan: LanSpec, pairs: Iterable[PairSpec]) -> None:
        self._lan = lan
        self._own = [each for network in lan.networks for each in network.prefixes]
        # The IPv6 prefixes behind routers and tunnels: by each IPv4 prefix there, and by all that contain one.
        self._beside: defaultdict[str, set[str]] = defaultdict(set)
        self._below: defaultdict[str, set[str]] = defaultdict(set)
        far = (pair.remote_prefixes if pair.side == "a" else pair.branch_prefixes for pair in pairs)
        for place in (*map(lan.routed_by, lan.networks), *far):
            prefixes = [each for each in place if not is_default_route(each)]
            ipv6 = [part for each in of_version(6, prefixes) for part in without(each, self._own)]
            for prefix in of_version(4, prefixes) if ipv6 else ():
                self._beside[prefix].update(ipv6)
                for each in supernets(prefix):
                    self._below[each].update(ipv6)

    def of(self, endpoint: Endpoint, *, is_denial: bool, is_source: bool) -> Implied:
        """Return those of one end of a rule."""
        named = set(of_version(4, self._lan.prefixes_of(endpoint)))
        if not named:
            return Implied()
        if not is_denial:
            return Implied([each for network in self._lan.networks for each in self._allowed(network, named)])
        networks = [each for each in self._lan.networks if _has_any(each, named)]
        elsewhere = self._elsewhere(named) if endpoint.kind in BY_ADDRESS else set()
        if is_source:  # a host can send from a link-local address, and from any prefix on its link
            return Implied(sorted(elsewhere), devices=sorted({each.device for each in networks}))
        published = [
            address
            for network in networks
            for host, addresses in reserved_in(self._lan, network)
            if host.ipv6_open_ports and named.isdisjoint(supernets(host.address))
            for address in addresses
        ]
        own = (prefix for network in networks for prefix in of_version(6, network.prefixes))
        return Implied(sorted(elsewhere.union(own)), published)

    def _allowed(self, network: Network, named: set[str]) -> Iterator[str]:
        if not (prefix := network.delegated_prefix):
            return
        if not named.isdisjoint(supernets(network.prefixes[0])):
            yield prefix
            return
        for host, _ in reserved_in(self._lan, network):
            if not named.isdisjoint(supernets(host.address)):
                yield host_address(prefix, host.ipv6_suffix)

    def _elsewhere(self, named: set[str]) -> set[str]:
        found: set[str] = set()
        for prefix in (each for each in named if self._beside and not containing(each, self._own)):
            found.update(
                self._below.get(prefix, ()), *(self._beside.get(each, ()) for each in supernets(prefix))
            )
        return found


def _has_any(network: Network, named: set[str]) -> bool:
    prefix = network.prefixes[0]
    return not named.isdisjoint(supernets(prefix)) or is_partly_named(prefix, named)
