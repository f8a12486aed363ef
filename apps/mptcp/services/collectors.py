"""Collectors: whose samples (sFlow, IPFIX) a device takes, at which ports, and how many of them."""

from collections.abc import Sequence
from ipaddress import IPv4Network, IPv6Network, ip_network
from itertools import count
from typing import Any, Final

from apps.mptcp.models import AssociationDomain, Collector, Sensor
from apps.mptcp.selectors import DATAGRAM_RATE_MAX, IPFIX_PORT, SFLOW_PORT
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.audit.journal import recorded
from nfvportal.portal.inventory.desired_states import devices_mark
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.inventory.services import Actor

EXPORTERS_MAX: Final = 256
RATE_MAX: Final = 100_000
PORT_MAX: Final = 65_535
Network = IPv4Network | IPv6Network


@recorded(lambda device, **_: Collector.objects.filter(device=device))
def collector_set(
    *,
    device: Device,
    user: Actor,
    exporters: Sequence[str],
    sflow_port: int | None = SFLOW_PORT,
    ipfix_port: int | None = IPFIX_PORT,
    datagram_rate_max: int = DATAGRAM_RATE_MAX,
) -> Collector:
    """Take samples of exporters from now on; each is an observation point of the domain of the device's site.

    Args:
        exporters: 1 to 256 addresses or networks of routers and switches; datagrams of others are dropped.
        sflow_port: where sFlow version 5 is heard, 1..65535; ``None``: nowhere.
        ipfix_port: where IPFIX is heard, likewise.
        datagram_rate_max: datagrams per second taken from one address, 1..100000.

    Raises:
        InvalidInputError: a field breaks its limit; names it.
    """
    names = [
        str(network) if network.num_addresses > 1 else str(network[0]) for network in _networks(exporters)
    ]
    _check_range("sflow_port", sflow_port, PORT_MAX)
    _check_range("ipfix_port", ipfix_port, PORT_MAX)
    if sflow_port is None and ipfix_port is None:
        raise InvalidInputError("sflow_port", "or ipfix_port must be given")
    if sflow_port == ipfix_port:
        raise InvalidInputError("ipfix_port", "must differ from sflow_port")
    _check_range("datagram_rate_max", datagram_rate_max, RATE_MAX)
    AssociationDomain.objects.get_or_create(site=device.site)
    old = Collector.objects.select_for_update().filter(device=device).first()
    values = {
        "exporters": _numbered(names, old.exporters if old else []),
        "sflow_port": sflow_port,
        "ipfix_port": ipfix_port,
        "datagram_rate_max": datagram_rate_max,
    }
    row, _ = Collector.objects.update_or_create(device=device, defaults=values)
    devices_mark([device.pk])
    return row


@recorded(lambda device, **_: Collector.objects.filter(device=device))
def collector_stop(*, device: Device, user: Actor) -> None:
    """Take samples of nobody any more; what was found stays."""
    Collector.objects.filter(device=device).delete()
    devices_mark([device.pk])


def _numbered(names: Sequence[str], before: Sequence[dict[str, Any]]) -> list[dict[str, Any]]:
    """Return exporters with a number each, which stays with its exporter."""
    numbers = {one["address"]: one["observer"] for one in before if one["address"] in names}
    free = (number for number in count(Sensor.OBSERVER + 1) if number not in set(numbers.values()))
    return [{"address": name, "observer": numbers.get(name) or next(free)} for name in names]


def _networks(exporters: Sequence[str]) -> list[Network]:
    """Return the exporters in their order, each of which can be reached: the first that fits a sender counts."""
    if not 1 <= len(exporters) <= EXPORTERS_MAX:
        raise InvalidInputError("exporters", f"must be 1 to {EXPORTERS_MAX} addresses or networks")
    networks: list[Network] = []
    for text in exporters:
        network = _network(text)
        if network in networks:
            raise InvalidInputError("exporters", f"must list {text} only once")
        if before := next((one for one in networks if _holds(one, network)), None):
            raise InvalidInputError("exporters", f"must list {text} before {before}, which contains it")
        networks.append(network)
    return networks


def _network(text: str) -> Network:
    try:
        if "%" in text:
            raise ValueError
        network = ip_network(text)
    except ValueError as error:
        limit = "must be addresses, or networks without host bits, such as 192.0.2.1 or 198.51.100.0/24"
        raise InvalidInputError("exporters", f"{limit}; {text[:64]!r} is neither") from error
    mapped = network.network_address.ipv4_mapped if isinstance(network, IPv6Network) else None
    if mapped is not None and network.prefixlen >= 96:  # a sender of IPv4, whichever socket hears it
        return IPv4Network((mapped, network.prefixlen - 96))
    return network


def _holds(outer: Network, inner: Network) -> bool:
    if isinstance(outer, IPv4Network):
        return isinstance(inner, IPv4Network) and inner.subnet_of(outer)
    return isinstance(inner, IPv6Network) and inner.subnet_of(outer)


def _check_range(field: str, value: int | None, highest: int) -> None:
    if value is not None and not 1 <= value <= highest:
        raise InvalidInputError(field, f"must be from 1 to {highest}")
