"""Finds the hosts that have open connections through a provider."""

import socket
from itertools import islice
from typing import Final

from nfvportal.datapath.linux.conntrack import (
    SEEN_REPLY,
    SOURCE_NAT,
    TCP_ESTABLISHED,
    Connection,
    connections,
)
from nfvportal.datapath.linux.sysctls import read_sysctl

MAX_CONNECTIONS: Final = 20_000
# The kernel remembers a TCP connection for days after its host has left.
MAX_IDLE_S: Final = 1800
# DNS and NTP: each exchange is complete, and hosts repeat them constantly.
SINGLE_EXCHANGE_PORTS: Final = (53, 123)


def open_hosts(mark: int) -> frozenset[str]:
    """Return the LAN addresses with an established TCP connection, or a UDP flow that gets replies."""
    lifetime_s = int(read_sysctl("net/netfilter/nf_conntrack_tcp_timeout_established") or 0)

    def is_open(each: Connection) -> bool:
        if each.original.protocol == socket.IPPROTO_TCP:
            return each.tcp_state == TCP_ESTABLISHED and lifetime_s - each.expires_in_s < MAX_IDLE_S
        is_flow = each.original.destination_port not in (0, *SINGLE_EXCHANGE_PORTS)
        return is_flow and bool(each.status & SEEN_REPLY)

    outbound = (each for each in islice(connections(mark), MAX_CONNECTIONS) if each.status & SOURCE_NAT)
    return frozenset(each.original.source for each in outbound if is_open(each))
