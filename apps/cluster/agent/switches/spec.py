"""The spec of ``cluster.switch``: ``{"clusters": [CLUSTER, ...]}``, one for each cluster that is protected here.

CLUSTER = ``{"number": 3, "source": "", "members": {"a": "10.0.1.10"}, "ports": {"s1-s2": {"interface": "eth1",
"next_hop": "10.1.0.2"}}, "table": {"": {"a": ["s1-s2"]}, "s1-s2": {"a": []}}}``; ``table`` is this switch's of
``engine/routes/values.py``, and ``source`` the address of the member that runs on the switch itself.

The optional ``"fallback": {"switch_count": 6, "attached": ["b"], "links": {"s1-s2": {"address": "10.1.0.1", "cost_us":
1000, "key": "..."}}}`` enables fallback routing. ``attached`` lists the members at this switch.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from ipaddress import IPv4Address
from typing import Any, Final, NamedTuple

from apps.cluster.engine.routes.fallback import COST_MAX_US
from apps.cluster.engine.routes.values import FROM_MEMBER, LINKS_MAX, SWITCHES_MAX, RoutedPort, SwitchTable
from apps.cluster.engine.values import MAX_MEMBERS
from nfvportal.common.checks import choice_of, fields_of, list_of, object_of, text_of, whole_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.config_text import interface_of

CLUSTERS_MAX: Final = 100


class LinkPath(NamedTuple):
    """The interface of a link, and the addresses of its ends."""

    interface: str
    local: str
    peer: str


@dataclass(frozen=True, slots=True)
class FallbackLink:
    """A link on which advertisements are exchanged."""

    path: LinkPath
    cost_us: int
    key: bytes


@dataclass(frozen=True, slots=True)
class FallbackSpec:
    """The fallback routing of one cluster at this switch; see the module."""

    switch_count: int
    attached: tuple[str, ...]
    links: Mapping[str, FallbackLink]


@dataclass(frozen=True, slots=True)
class ClusterRoutes:
    """The routes between one cluster's members at this switch; see the module."""

    number: int
    source: str
    members: Mapping[str, str]
    ports: Mapping[str, RoutedPort]
    table: SwitchTable
    fallback: FallbackSpec | None = None


def parse_switch_spec(spec: Mapping[str, Any]) -> tuple[ClusterRoutes, ...]:
    """Return the checked spec.

    Raises:
        InvalidInputError: naming the field and its limit.
    """
    rows = fields_of("", spec, required=("clusters",))["clusters"]
    return tuple(
        _cluster_of(f"clusters.{index}", row)
        for index, row in enumerate(list_of("clusters", rows, 0, CLUSTERS_MAX))
    )


def _cluster_of(field: str, value: object) -> ClusterRoutes:
    row = fields_of(
        field, value, required=("number", "source", "members", "ports", "table"), optional=("fallback",)
    )
    members = _named(f"{field}.members", row["members"], MAX_MEMBERS)
    ports = {
        name: _port_of(f"{field}.ports.{name}", port)
        for name, port in _named(f"{field}.ports", row["ports"], LINKS_MAX).items()
    }
    table = {}
    for in_port, routes in _named(f"{field}.table", row["table"], LINKS_MAX + 1).items():
        at = f"{field}.table.{in_port}"
        table[in_port] = {
            member: tuple(list_of(f"{at}.{member}", out_ports, 0, LINKS_MAX, "links"))
            for member, out_ports in _named(at, routes, MAX_MEMBERS).items()
        }
        used = {in_port} - {FROM_MEMBER} | {
            port for out_ports in table[in_port].values() for port in out_ports
        }
        if not used <= ports.keys() or not table[in_port].keys() <= members.keys():
            raise InvalidInputError(at, "must name members and ports of the spec")
    return ClusterRoutes(
        whole_of(f"{field}.number", row["number"], 1, 2**63 - 1),
        _address_of(f"{field}.source", row["source"]) if row["source"] else "",
        {name: _address_of(f"{field}.members.{name}", address) for name, address in members.items()},
        ports,
        table,
        _fallback_of(f"{field}.fallback", row["fallback"], members, ports) if "fallback" in row else None,
    )


def _fallback_of(
    field: str, value: object, members: Mapping[str, str], ports: Mapping[str, RoutedPort]
) -> FallbackSpec:
    row = fields_of(field, value, required=("switch_count", "attached", "links"))
    links = {}
    for name, given in fields_of(f"{field}.links", row["links"], required=ports).items():
        at, port = f"{field}.links.{name}", ports[name]
        link = fields_of(at, given, required=("address", "cost_us", "key"))
        links[name] = FallbackLink(
            LinkPath(port.interface, _address_of(f"{at}.address", link["address"]), port.next_hop),
            whole_of(f"{at}.cost_us", link["cost_us"], 1, COST_MAX_US),
            text_of(f"{at}.key", link["key"], 128, 32).encode(),
        )
    attached = list_of(f"{field}.attached", row["attached"], 0, MAX_MEMBERS)
    return FallbackSpec(
        whole_of(f"{field}.switch_count", row["switch_count"], 1, SWITCHES_MAX),
        tuple(choice_of(f"{field}.attached", member, members) for member in attached),
        links,
    )


def _named(field: str, value: object, most: int) -> Mapping[str, Any]:
    row = object_of(field, value)
    if len(row) > most:
        raise InvalidInputError(field, f"must have at most {most} entries")
    return row


def _port_of(field: str, value: object) -> RoutedPort:
    row = fields_of(field, value, required=("interface", "next_hop"))
    interface = interface_of(f"{field}.interface", row["interface"])
    return RoutedPort(interface, _address_of(f"{field}.next_hop", row["next_hop"]))


def _address_of(field: str, value: object) -> str:
    try:
        return str(IPv4Address(str(value)))
    except ValueError as error:
        raise InvalidInputError(field, "must be an IPv4 address") from error
