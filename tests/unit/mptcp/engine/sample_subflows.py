"""Subflows, and what an associator made of them."""

from apps.mptcp.engine.answers.values import Connection, FlowKey
from apps.mptcp.engine.connections.associator import Associator
from apps.mptcp.engine.packets.records import address_halves

WIFI = ("10.0.0.1", 1000, "10.9.0.1", 443)
LTE = ("10.0.1.1", 1001, "10.9.0.1", 443)
FAR = ("10.200.0.1", 1002, "10.9.0.1", 443)  # its client's address is the higher one


def key_of(flow: tuple[str, int, str, int]) -> FlowKey:
    client, port, server, far = flow
    ends = sorted(((address_halves(client), client, port), (address_halves(server), server, far)))
    return FlowKey(ends[0][1], ends[0][2], ends[1][1], ends[1][2])


def found(machine: Associator, flow: tuple[str, int, str, int]) -> Connection:
    connection = machine.lookup(key_of(flow))
    assert connection is not None
    return connection


def are_siblings(machine: Associator, *flows: tuple[str, int, str, int]) -> bool:
    return len({found(machine, flow).id for flow in flows}) == 1
