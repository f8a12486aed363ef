"""The TCP connections between the member on this host and one peer: whether they work, and resetting them."""

from typing import Final

from apps.cluster.agent.probes.tcp_sockets import (
    ESTABLISHED,
    FIN_WAIT1,
    LAST_ACK,
    SYN_SENT,
    TcpSocket,
    connections_reset,
    tcp_sockets,
)

STALLED_AFTER_S: Final = 1.0
STALLED_RETRANSMISSIONS: Final = 2


def is_flowing(peer: tuple[str, int], own_port: int | None) -> bool | None:
    """Return whether established connections work; ``None`` if they are idle, or in another network namespace."""
    try:
        connections = _connections(peer, own_port, ESTABLISHED)
    except OSError:
        return None
    if any(one.retransmissions >= STALLED_RETRANSMISSIONS for one in connections):
        return False
    return True if any(one.idle_s < STALLED_AFTER_S for one in connections) else None


def stalled_reset(peer: tuple[str, int], own_port: int | None, *, was_cut: bool) -> int:
    """Reset the stalled connections to and from a peer port, and return their number.

    Raises:
        OSError: the kernel or the agent's privileges do not allow it.
    """
    connections = _connections(peer, own_port, ESTABLISHED, SYN_SENT, FIN_WAIT1, LAST_ACK)
    stalled = [one for one in connections if _is_stalled(one, was_cut)]
    connections_reset(stalled)
    return len(stalled)


def _connections(peer: tuple[str, int], own_port: int | None, *states: int) -> list[TcpSocket]:
    return [
        one
        for one in tcp_sockets(*states)
        if one.remote == peer or (one.remote[0], one.local[1]) == (peer[0], own_port)
    ]


def _is_stalled(connection: TcpSocket, was_cut: bool) -> bool:
    """The receiving end of a stalled connection only looks idle, which counts if the path is known to have failed."""
    is_backing_off = connection.retransmissions >= STALLED_RETRANSMISSIONS
    if connection.state == SYN_SENT:
        return is_backing_off
    return is_backing_off or (was_cut and connection.idle_s > STALLED_AFTER_S)
