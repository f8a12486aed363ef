"""The spec of ``cluster.p4``, and from it the table entries and multicast groups of ``raft_assist.p4`` for BMv2."""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from importlib.resources import files
from ipaddress import IPv4Address
from itertools import count
from typing import Any, Final

from nfvportal.common.checks import list_of, object_of, text_of, whole_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.config_text import interface_of

PROGRAM: Final = "raft_assist.p4"
# The program has the same three constants.
CLUSTERS_MAX: Final = 32
SLOTS: Final = 8
FLOOD_GROUP: Final = 1
PORTS_MAX: Final = 255
COUNTERS: Final = ("probes", "replicated", "forwarded", "withheld")


@dataclass(frozen=True, slots=True)
class P4Member:
    """A member, and the number of the switch port that it is attached to."""

    address: str
    udp_port: int
    port: int


@dataclass(frozen=True, slots=True)
class P4Cluster:
    """A cluster to assist. ``member_count`` includes the members that are not attached to this switch."""

    token: str
    member_count: int
    members: tuple[P4Member, ...]


@dataclass(frozen=True, slots=True)
class P4Spec:
    """One switch. ``ports`` are its interfaces, numbered from 1. Without clusters, it only forwards."""

    ports: tuple[str, ...]
    clusters: tuple[P4Cluster, ...] = ()


def program_text() -> str:
    """Return the P4 source."""
    return files("apps.cluster.formats").joinpath(PROGRAM).read_text()


def port_arguments(spec: P4Spec, without: Collection[str] = ()) -> list[str]:
    """Return the arguments of ``simple_switch`` that attach the ports."""
    ports = (f"{port}@{name}" for port, name in enumerate(spec.ports, 1) if name not in without)
    return [word for port in ports for word in ("-i", port)]


def commands(spec: P4Spec) -> str:
    """Return the input for ``simple_switch_CLI`` that replaces all state of the switch."""
    handles = count()  # BMv2 numbers multicast nodes in the order of their creation

    def group(number: int, nodes: Mapping[int, object]) -> Iterator[str]:
        yield f"mc_mgrp_create {number}"
        for replica_id, ports in nodes.items():
            yield f"mc_node_create {replica_id} {ports}"
            yield f"mc_node_associate {number} {next(handles)}"

    all_ports = " ".join(map(str, range(1, len(spec.ports) + 1)))
    lines = ["reset_state", *group(FLOOD_GROUP, {0: all_ports})]
    for index, cluster in enumerate(spec.clusters):
        number, slots = FLOOD_GROUP + 1 + index, dict(enumerate(cluster.members, index * SLOTS))
        lines += group(number, {slot + 1: member.port for slot, member in slots.items()})
        # A leader's datagram must match only when all its copies can be addressed.
        lines += (
            f"table_add copies to_member {slot + 1} => {slot} {member.address} {member.udp_port}"
            for slot, member in slots.items()
        )
        lines += (
            f"table_add members from_member {member.port} {member.address} {member.udp_port} "
            f"=> {index} {slot} {number} {cluster.member_count // 2}"
            for slot, member in slots.items()
        )
    return "\n".join(lines) + "\n"


def parse_p4_spec(spec: Mapping[str, Any]) -> P4Spec:
    """Return the checked spec. Fields that a newer portal adds are ignored.

    Raises:
        InvalidInputError: names the field.
    """
    ports = tuple(interface_of("ports", name) for name in list_of("ports", spec.get("ports"), 1, PORTS_MAX))
    rows = list_of("clusters", spec.get("clusters", []), 0, CLUSTERS_MAX)
    return P4Spec(ports, tuple(_cluster_of(f"clusters.{at}", row, len(ports)) for at, row in enumerate(rows)))


def _cluster_of(path: str, value: object, port_count: int) -> P4Cluster:
    row = object_of(path, value)
    members = list_of(f"{path}.members", row.get("members"), 0, SLOTS)
    return P4Cluster(
        text_of(f"{path}.token", row.get("token"), 80),
        whole_of(f"{path}.member_count", row.get("member_count"), max(1, len(members)), 255),
        tuple(_member_of(f"{path}.members.{at}", member, port_count) for at, member in enumerate(members)),
    )


def _member_of(path: str, value: object, port_count: int) -> P4Member:
    row = object_of(path, value)
    try:
        address = IPv4Address(str(row.get("address")))
    except ValueError as error:
        raise InvalidInputError(f"{path}.address", "must be an IPv4 address") from error
    return P4Member(
        str(address),
        whole_of(f"{path}.udp_port", row.get("udp_port"), 1, 65_535),
        whole_of(f"{path}.port", row.get("port"), 1, port_count),
    )
