"""The groups and host names of zone rules, as nftables sets."""

from collections.abc import Iterator, Mapping
from typing import Final

from apps.wan.formats.lan_spec import LanSpec
from apps.wan.shared.agent.nft import prefix_set
from apps.wan.shared.engine.addresses import of_version
from apps.wan.zones.agent.host_names import Addresses, is_private
from apps.wan.zones.engine.rules import MAX_RULES, Endpoint
from nfvportal.common.inputs.groups import PORTS, host_names_in, prefixes_in
from nfvportal.common.inputs.services import Service
from nfvportal.datapath.linux.nftables import named_set

_HOSTS: Final = "hosts{}"
# The agent changes their elements without replacing the table.
HOST_SETS: Final = frozenset(map(_HOSTS.format, range(2 * MAX_RULES)))


class GroupSets:
    """Those of one IP version."""

    def __init__(self, lan: LanSpec, version: int) -> None:
        self._lan, self._version = lan, version
        ends = sorted({end for rule in lan.rules for end in (rule.source, rule.destination)})
        grouped = (end for end in ends if end.kind == "addresses")
        self._prefixes = {end: of_version(version, prefixes_in(lan.members_of(end))) for end in grouped}
        self._groups = {end: f"group{at}" for at, end in enumerate(self._prefixes) if self._prefixes[end]}
        named = (end for end in ends if host_names_in(lan.members_of(end)))
        self._hosts = {end: _HOSTS.format(at) for at, end in enumerate(named)}
        self._ports: dict[str, dict[str, list[str]]] = {}
        for reference, members in (lan.groups or {}).items():
            for protocol, _, ports in (
                each.partition(":") for each in members if reference.startswith(PORTS)
            ):
                self._ports.setdefault(reference, {}).setdefault(protocol, []).append(ports or "0-65535")
        self._port_sets = {reference: f"ports{at}" for at, reference in enumerate(self._ports)}

    def sets(self, addresses: Addresses) -> Iterator[str]:
        """Yield the definitions."""
        for end, name in self._groups.items():
            yield prefix_set(name, self._version, self._prefixes[end])
        for name, elements in self.host_elements(addresses).items():
            yield named_set(name, f"ipv{self._version}_addr", elements)
        for reference, protocols in self._ports.items():
            for protocol in sorted(protocols.keys() - {"icmp"}):
                name = f"{self._port_sets[reference]}_{protocol}"
                yield named_set(name, "inet_service; flags interval; auto-merge", protocols[protocol])

    def host_elements(self, addresses: Addresses) -> Mapping[str, list[str]]:
        """Return the elements of each set of hosts."""
        elements = {}
        for end, name in self._hosts.items():
            own = {
                each for host in host_names_in(self._lan.members_of(end)) for each in addresses.get(host, ())
            }
            elements[name] = of_version(self._version, sorted(own))
        return elements

    def has_hosts(self, endpoint: Endpoint) -> bool:
        """Whether an endpoint has host names."""
        return endpoint in self._hosts

    def matches(self, endpoint: Endpoint, address: str) -> list[str]:
        """Return the alternatives by which an address, such as ``ip saddr``, is in a group or of a host."""
        return [f"{address} @{sets[endpoint]}" for sets in (self._groups, self._hosts) if endpoint in sets]

    def services(self, service: Service) -> list[Service]:
        """Return a service, or for a group one with the set of each of its protocols."""
        if service.protocol != PORTS:
            return [service]
        return [
            Service(protocol, "" if protocol == "icmp" else f"@{self._port_sets[str(service)]}_{protocol}")
            for protocol in self._ports.get(str(service), ())
        ]


def private_of(addresses: Addresses) -> Addresses:
    """Return only the private addresses, which seldom change."""
    return {name: frozenset(filter(is_private, own)) for name, own in addresses.items()}
