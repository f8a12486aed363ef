"""Keeps a proxy from accepting connections that the server would not accept.

Otherwise a client never tries the server's next address, and a cache serves clients that a firewall keeps from the
server. So a SYN goes to the server itself, unless that has accepted a connection of this client lately, and a copy
waits here. A refusal goes to the client. An acceptance goes to the proxy's kernel, which resets that connection, and
the proxy gets the copy. If there is no copy, the client repeats its SYN.

All functions are about the frame of the last ``find_pair``.
"""

from typing import Final

from apps.chains.agent.hosts.appliances.intercept import ERROR, Intercept, strip_header
from apps.chains.engine.packets.protocols import ACK, RST, SYN
from nfvportal.datapath.plane.flow_table import VALUE, flow_add, flow_get, key_hash
from nfvportal.datapath.plane.jit.kernels import compiled, inlined
from nfvportal.datapath.plane.memory import load64, store64
from nfvportal.datapath.plane.records import Record, room, word
from nfvportal.datapath.plane.system_calls import memcpy

ACCEPTED_MAX: Final = 65_536
ACCEPTS_FOR_NS: Final = 10_000_000_000
# A longer SYN has data, and gets no copy.
_SYN_BYTES_MAX: Final = 128
_WAITING_COUNT: Final = 4096
_HASH_MASK: Final = (1 << 48) - 1


class WaitingSyn(Record):
    """The copy of a SYN, addressed to the proxy."""

    connection = word()  # a hash; 0 if the place is free
    start = word()
    size = word()
    frame = room(_SYN_BYTES_MAX)


class Handshakes(Record):
    """Of one proxy."""

    accepted = word()  # a flow table, by client and server: when a connection was last accepted
    waiting = room(_WAITING_COUNT * WaitingSyn.BYTES)


@inlined
def _place(handshakes: int, intercept: int) -> tuple[int, int]:
    """Return where the copy of this connection's SYN belongs, and the connection's hash."""
    pair = key_hash(intercept + Intercept.key) >> 16 & _HASH_MASK
    connection = 1 + pair + load64(intercept + Intercept.client_port)
    return handshakes + Handshakes.waiting + connection % _WAITING_COUNT * WaitingSyn.BYTES, connection


@compiled
def asks_server(handshakes: int, intercept: int, frame: int, size: int, type_at: int, at_ns: int) -> int:
    """Return whether a client's frame is a SYN that goes to the server itself; if so, keep its copy."""
    if load64(intercept + Intercept.flags) & (SYN | ACK | RST) != SYN:
        return 0
    pair = flow_get(0, load64(handshakes + Handshakes.accepted), intercept + Intercept.key, 0)
    if pair and at_ns - load64(pair + VALUE) < ACCEPTS_FOR_NS:
        return 0
    if size > _SYN_BYTES_MAX:
        return 1
    waiting, connection = _place(handshakes, intercept)
    memcpy(waiting + WaitingSyn.frame, frame, size)
    moved = strip_header(intercept, waiting + WaitingSyn.frame, type_at, 1)
    store64(waiting + WaitingSyn.connection, connection)
    store64(waiting + WaitingSyn.start, waiting + WaitingSyn.frame + moved)
    store64(waiting + WaitingSyn.size, size - moved)
    return 1


@compiled
def is_refusal(handshakes: int, intercept: int) -> int:
    """Whether a frame from the server's side refuses a client's own SYN."""
    if not load64(intercept + Intercept.flags) & (RST | ERROR):
        return 0
    waiting, connection = _place(handshakes, intercept)
    return 1 if load64(waiting + WaitingSyn.connection) == connection else 0


@compiled
def note_acceptance(handshakes: int, intercept: int, at_ns: int) -> int:
    """Look at a frame from the server's side; return the ``WaitingSyn`` that the proxy now gets, or 0."""
    if load64(intercept + Intercept.flags) & (SYN | ACK | RST) != SYN | ACK:
        return 0
    accepted, key = load64(handshakes + Handshakes.accepted), intercept + Intercept.key
    store64((flow_get(0, accepted, key, 1) or flow_add(0, accepted, key)) + VALUE, at_ns)
    waiting, connection = _place(handshakes, intercept)
    if load64(waiting + WaitingSyn.connection) != connection:
        return 0
    store64(waiting + WaitingSyn.connection, 0)
    return waiting
