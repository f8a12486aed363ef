"""Remembers the path of a connection's request, for layers that are skipped or that yield; see ``plane/layers``.

Rules cannot do that: a reply looks like an unsolicited packet. A connection is noted when its request *leaves* a chain,
so a dropped packet opens nothing. Keys are those of the outbound direction.
"""

from typing import Final

from apps.chains.agent.classifier.matching import KNOWN_MAX
from apps.chains.engine.nfs.connections import TCP_US, UDP_US
from apps.chains.engine.nfs.network_function import reverse_key
from apps.chains.engine.packets.protocols import ACK, SYN, TCP
from apps.chains.engine.plane.return_path import return_number
from apps.chains.engine.plane.shim import PATH_MAX
from nfvportal.datapath.plane.flow_table import KEY_BYTES, VALUE, flow_add, flow_get, number_table, padded
from nfvportal.datapath.plane.jit.kernels import compiled, inlined
from nfvportal.datapath.plane.memory import load8, load64, store64
from nfvportal.datapath.plane.records import Record, room, word
from nfvportal.datapath.plane.shared_memory import SharedMemory

# A connection's value has its request's path, and above it the time of its last packet.
_PATH_BITS: Final = PATH_MAX.bit_length()
_RETURN: Final = return_number(0)


class Tracker(Record):
    """The connections."""

    connections = word()
    now_s = word()
    asked = room(KEY_BYTES)


@inlined
def _is_tcp(key: int) -> bool:
    return load8(key + load8(key + KEY_BYTES - 1) - 1) == TCP


@compiled
def renew_connection(tracker: int, key: int, flags: int) -> int:
    """Return the path of a connection's request; 0 if it is new or has expired."""
    entry = 0 if flags & (SYN | ACK) == SYN else flow_get(0, load64(tracker + Tracker.connections), key, 1)
    if not entry:
        return 0
    value, now_s = load64(entry + VALUE), load64(tracker + Tracker.now_s)
    if 1_000_000 * (now_s - (value >> _PATH_BITS)) > (TCP_US if _is_tcp(key) else UDP_US):
        return 0
    store64(entry + VALUE, now_s << _PATH_BITS | value & PATH_MAX)
    return value & PATH_MAX


@compiled
def note_request(tracker: int, key: int, flags: int, path: int) -> None:
    """Note that a packet has passed a path, unless its connection is known."""
    if renew_connection(tracker, key, flags):
        return
    if path & _RETURN and _is_tcp(key) and flags & (SYN | ACK) != SYN:
        return  # a connection from before the tracking counts as outbound
    connections = load64(tracker + Tracker.connections)
    entry = flow_get(0, connections, key, 1) or flow_add(0, connections, key)
    store64(entry + VALUE, load64(tracker + Tracker.now_s) << _PATH_BITS | path)


@compiled
def is_of_other_chain(tracker: int, key: int, flags: int, chain: int, assumed: int) -> int:
    """Return whether the LAN opened a connection through another chain; ``assumed`` if it is unknown."""
    path = renew_connection(tracker, key, flags)
    if not path:
        return assumed
    return 0 if path == chain or path & _RETURN else 1


class ConnectionTracker:
    """The Python side. Its methods take a packet's own flow key. ``address``: what the functions above take."""

    def __init__(self) -> None:
        self.connections = number_table(KNOWN_MAX)
        self._memory = SharedMemory(Tracker.BYTES)
        self._memory.set(Tracker.connections, self.connections.address)
        self.address = self._memory.address

    def set_time(self, now_s: int) -> None:
        """Set the time by which connections expire."""
        self._memory.set(Tracker.now_s, now_s)

    def note(self, key: bytes, flags: int, path: int) -> None:
        """See ``note_request``."""
        note_request(self.address, self._asked(key, path), flags, path)

    def is_of_other_chain(self, key: bytes, flags: int, path: int, *, assumed: bool) -> bool:
        """See ``is_of_other_chain``. ``path``: the one that the packet would take."""
        return bool(is_of_other_chain(self.address, self._asked(key, path), flags, path & ~_RETURN, assumed))

    def _asked(self, key: bytes, path: int) -> int:
        self._memory.write(Tracker.asked, padded(reverse_key(key) if path & _RETURN else key))
        return self.address + Tracker.asked
