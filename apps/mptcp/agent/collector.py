"""Role ``mptcp.collector``: takes the samples of routers and switches, sFlow version 5 and IPFIX (PSAMP), over UDP.

Spec: ``{"address": "0.0.0.0", "sflow_port": 6343, "ipfix_port": 4739, "datagram_rate_max": 2000, "exporters":
[{"address": "192.0.2.1", "observer": 4}]}``; ``{}`` stops. Only ``exporters`` is required: addresses or networks, the
first that fits counts; what comes from others is dropped. A port that is ``null`` is not listened at.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from typing import Any, Final

from apps.mptcp.agent.sensor import OBSERVER_MAX
from apps.mptcp.agent.source_process import SourceRole
from nfvportal.agent.role import RoleContext
from nfvportal.common.checks import list_of, whole_of
from nfvportal.common.errors import InvalidInputError

SFLOW_PORT, IPFIX_PORT = 6343, 4739
EXPORTERS_MAX: Final = 256
RATE_MAX: Final = 100_000
FIELDS: Final = frozenset({"address", "sflow_port", "ipfix_port", "datagram_rate_max", "exporters"})


@dataclass(frozen=True, slots=True)
class Exporter:
    """Who may send, and which observation point its samples are of."""

    network: IPv4Network | IPv6Network
    observer: int


@dataclass(frozen=True, slots=True)
class CollectorSpec:
    """Where to listen and to whom. A port is ``None`` where nothing listens."""

    address: str
    sflow_port: int | None
    ipfix_port: int | None
    exporters: tuple[Exporter, ...]
    datagram_rate_max: int = 2000


def parse_collector_spec(spec: Mapping[str, Any]) -> CollectorSpec | None:
    """Return the checked spec; ``None`` for an empty one.

    Raises:
        InvalidInputError: naming the field and its limit.
    """
    if not spec:
        return None
    if unknown := sorted(spec.keys() - FIELDS):
        raise InvalidInputError(str(unknown[0])[:64], "is not a field of a collector")
    address = spec.get("address", "0.0.0.0")  # routers are elsewhere; the list guards
    try:
        ip_address(str(address))
    except ValueError as error:
        raise InvalidInputError("address", "must be an IP address") from error
    items = list_of("exporters", spec.get("exporters"), 1, EXPORTERS_MAX, "exporters")
    wanted = CollectorSpec(
        address=str(address),
        sflow_port=_port(spec, "sflow_port", SFLOW_PORT),
        ipfix_port=_port(spec, "ipfix_port", IPFIX_PORT),
        exporters=tuple(_exporter(item, f"exporters[{at}]") for at, item in enumerate(items)),
        datagram_rate_max=whole_of("datagram_rate_max", spec.get("datagram_rate_max", 2000), 1, RATE_MAX),
    )
    if wanted.sflow_port is None and wanted.ipfix_port is None:
        raise InvalidInputError("sflow_port", "or ipfix_port must be given")
    return wanted


def _port(spec: Mapping[str, Any], name: str, default: int) -> int | None:
    # Port 0 lets the kernel choose; the snapshot tells which.
    port = spec.get(name, default)
    return None if port is None else whole_of(name, port, 0, 65_535)


def _exporter(item: object, field: str) -> Exporter:
    if not isinstance(item, Mapping) or item.keys() - {"address", "observer"}:
        raise InvalidInputError(field, "must be an object with address and observer")
    try:
        network = ip_network(str(item.get("address")))
    except ValueError as error:
        raise InvalidInputError(f"{field}.address", "must be an address or a network") from error
    return Exporter(network, whole_of(f"{field}.observer", item.get("observer"), 0, OBSERVER_MAX))


class Collector(SourceRole):
    """The role."""

    def __init__(self, context: RoleContext) -> None:
        super().__init__(context, "apps.mptcp.agent.collector_worker", parse_collector_spec, {"ports": {}})
