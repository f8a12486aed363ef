"""Lists the open connections that pass a routed attachment point, from the kernel's connection table."""

import socket
import time
from collections import Counter
from collections.abc import Collection
from dataclasses import asdict
from functools import cache
from typing import Final

from apps.chains.formats.connections import MAX_LISTED, OpenConnection, OpenConnections
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.conntrack import TCP_ESTABLISHED, connections, table_fill
from nfvportal.datapath.linux.route_lookup import NOT_FORWARDED, RouteLookup
from nfvportal.datapath.linux.trace_records import Packet

WITHIN_S: Final = 5.0
_NAMES: Final = {1: "icmp", 6: "tcp", 17: "udp", 58: "icmp"}


def open_connections(lans: Collection[str]) -> dict[str, object]:
    """Return ``OpenConnections`` as JSON values.

    Raises:
        InvalidInputError: the kernel tracks no connections.
    """
    if not table_fill()[0]:
        raise InvalidInputError("", "it does not track connections")
    counts, packets = Counter[object](), dict[object, Packet]()
    end_s, is_late = time.monotonic() + WITHIN_S, False
    with RouteLookup() as routes:
        route_to = cache(routes.sending)
        for each in connections(family=socket.AF_UNSPEC):
            if is_late := time.monotonic() > end_s:
                break
            client, server = each.original, each.reply
            ends = route_to(client.source), route_to(server.source)
            is_inspected = any(end.interface in lans for end in ends)
            is_open = each.tcp_state in (0, TCP_ESTABLISHED) and client.protocol in _NAMES
            if is_open and is_inspected and not any(end.kind in NOT_FORWARDED for end in ends):
                hosts = client.source, server.source, _NAMES[client.protocol]
                counts[hosts, server.source_port] += 1
                packets[hosts, server.source_port] = Packet(*hosts, client.source_port, server.source_port)
        listed = tuple(
            OpenConnection(
                packets[key],
                count,
                is_from_lan=route_to(packets[key].source).interface in lans,
                is_to_lan=route_to(packets[key].destination).interface in lans,
            )
            for key, count in counts.most_common(MAX_LISTED)
        )
    return asdict(OpenConnections(listed, is_late or len(counts) > MAX_LISTED))
