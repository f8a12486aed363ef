"""Port forwards and public addresses in the specs of gateways."""

from collections.abc import Iterable, Iterator, Sequence

from apps.wan.formats.lan_spec import Exit, Forward
from apps.wan.lan.portal.models import LanNetwork, PortForward, PublicAddress, is_ipv4
from apps.wan.shared.engine.addresses import of_version
from nfvportal.common.inputs.groups import Groups, expanded


def sources_of(row: PortForward, groups: Groups) -> tuple[str, ...]:
    """Return the IPv4 prefixes that may use a forward."""
    return tuple(of_version(4, expanded(row.sources, groups)))


def forwards_of(row: PortForward, groups: Groups) -> list[Forward]:
    """Return a record for each of its ranges; none if its groups leave no source."""
    sources = sources_of(row, groups)
    target = row.target, row.target_port or 0, sources, row.via, row.uplink, row.public_address
    ranges = row.port_ranges(groups) if sources or not row.sources else ()
    return [Forward(row.name, protocol, ports[0], ports[-1], *target) for protocol, ports in ranges]


def open_ports_of(row: PublicAddress) -> list[Forward]:
    """Return the forwards of a 1:1 NAT, which have its address as their name."""
    return [
        Forward(row.address, protocol, ports[0], ports[-1], row.host, address=row.address)
        for protocol, ports in row.port_ranges
    ]


def exits_of(
    public: Sequence[PublicAddress], chosen: Iterable[str], networks: Iterable[LanNetwork]
) -> Iterator[Exit]:
    """Yield those of the hosts with 1:1 NAT, and then those that ``LanSettings.exits`` gives to existing networks."""
    yield from (Exit(f"{each.host}/32", each.uplink, each.address) for each in public if each.host)
    uplinks, prefixes = (
        {each.address: each.uplink for each in public},
        {each.name: each.prefixes[0] for each in networks},
    )
    for name, _, way in (each.partition("=") for each in chosen):
        if name in prefixes and way in uplinks:
            yield Exit(prefixes[name], uplinks[way], way)
        elif name in prefixes and not is_ipv4(way):
            yield Exit(prefixes[name], way)
