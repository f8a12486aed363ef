"""Finds the TCP ports on which the members of a cluster connect to each other."""

from collections.abc import Collection
from contextlib import suppress
from urllib.parse import urlsplit

from apps.cluster.agent.drivers.adapters import Adapter
from apps.cluster.agent.drivers.values import Answer
from apps.cluster.agent.probes.tcp_sockets import LISTEN, tcp_sockets


def peer_ports(adapter: Adapter, url: str, answer: Answer, peers: Collection[str]) -> dict[str, int]:
    """Return the ports by peer name, from the response of the member on this host. Its own has the empty name."""
    ports = {name: port for name, port in answer.peer_ports.items() if name in peers}
    for listed in answer.members:
        # The portal appends the ID to names that repeat.
        names = {listed.name, f"{listed.name} ({listed.member_id})"} & {*peers}
        if listed.peer_port:
            ports |= dict.fromkeys([""] if listed.member_id == answer.member_id else names, listed.peer_port)
    if ports:
        return {"": min(ports.values())} | ports  # OpenDaylight does not report its own
    return dict.fromkeys(["", *peers], port) if (port := _default_port(adapter, url)) else {}


def _default_port(adapter: Adapter, url: str) -> int | None:
    """Return the software's default if this host uses it: a wrong port would look like a stopped member."""
    with suppress(OSError):
        if urlsplit(url).port == adapter.port and any(
            one.local[1] == adapter.peer_port for one in tcp_sockets(LISTEN)
        ):
            return adapter.peer_port
    return None
