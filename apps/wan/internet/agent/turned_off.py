"""Ends the connections of traffic that was turned off, while other traffic still uses their exit."""

import socket
from typing import Final

from apps.wan.formats.pair_spec import InternetPolicy
from apps.wan.internet.engine.policy import OFF
from apps.wan.shared.agent.marks import HEADQUARTERS_MARK, LEAST_PORT
from nfvportal.datapath.linux.conntrack import SOURCE_NAT, Connection, connections, unmark
from nfvportal.datapath.linux.numbers import INTERNET_CONNECTIONS

_PROTOCOLS: Final[dict[int, str]] = {socket.IPPROTO_TCP: "tcp", socket.IPPROTO_UDP: "udp"}


def classify_again(policy: InternetPolicy) -> None:
    """Let the next packet decide for each connection that seems to be off: only that shows its DSCP. It blocks."""
    unmark([each for each in connections() if _has_exit(each) and _mode_of(each, policy) == OFF])


def _has_exit(connection: Connection) -> bool:
    is_local = connection.mark in INTERNET_CONNECTIONS[LEAST_PORT:] and bool(connection.status & SOURCE_NAT)
    return is_local or connection.mark == HEADQUARTERS_MARK


def _mode_of(connection: Connection, policy: InternetPolicy) -> str:
    flow = connection.original
    ports, addresses = (flow.source_port, flow.destination_port), (flow.source, flow.destination)
    return policy.mode_of(_PROTOCOLS.get(flow.protocol, ""), ports, addresses)
