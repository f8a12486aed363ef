"""Makes replies follow their request's chain, where a site has several chains.

Rules cannot do that: a reply to a chain without a return path looks like an unsolicited packet for another chain.
A connection is noted when its request *leaves* a chain, so a dropped packet opens nothing, and the key has the
addresses that the reply will have. Keys are those of the outbound direction. Untracked packets follow the rules.
"""

from collections.abc import Mapping, Sequence
from typing import Final

from apps.chains.agent.classifier.matching import EGRESS, INGRESS, KNOWN_MAX, Rules
from apps.chains.engine.nfs.connections import TCP_US, UDP_US
from apps.chains.engine.nfs.network_function import FlowFunction, reverse_key
from apps.chains.engine.packets.packet import parse
from apps.chains.engine.packets.protocols import ACK, SYN, TCP
from apps.chains.engine.plane.return_path import opposite_of
from apps.chains.engine.plane.shim import PATH_MAX
from apps.chains.formats.device_spec import RULES_MAX
from nfvportal.datapath.plane.flow_table import KEY_BYTES, VALUE, flow_add, flow_get, number_table, padded
from nfvportal.datapath.plane.headers import BACK, tcp_flags
from nfvportal.datapath.plane.jit.kernels import compiled, inlined
from nfvportal.datapath.plane.memory import load8, load64, store64
from nfvportal.datapath.plane.records import Record, room, word
from nfvportal.datapath.plane.rule_table import rule_value
from nfvportal.datapath.plane.shared_memory import SharedMemory

# A connection's value has its request's path, and above it the time of its last packet.
_PATH_BITS: Final = PATH_MAX.bit_length()


class TrackedPath(Record):
    """One direction of a site's chain."""

    number = word()
    side = word()
    fork = word()
    reply_fork = word()  # 0 if the chain has no return path


class Tracker(Record):
    """The connections, and the paths that they may have."""

    connections = word()
    now_s = word()
    outbound_rules = word()  # the rule tables of the site's chains
    inbound_rules = word()
    path_count = word()
    asked = room(KEY_BYTES)
    paths = room(2 * RULES_MAX * TrackedPath.BYTES)


@inlined
def _path_with(tracker: int, field: int, value: int) -> int:
    for index in range(load64(tracker + Tracker.path_count)):
        path = tracker + Tracker.paths + index * TrackedPath.BYTES
        if load64(path + field) == value:
            return path
    return 0


@inlined
def _is_tcp(key: int) -> bool:
    return load8(key + load8(key + KEY_BYTES - 1) - 1) == TCP


@compiled
def renew_connection(tracker: int, key: int, flags: int) -> int:
    """Return the ``TrackedPath`` of a connection's request; 0 if it is new, has expired, or has lost its chain."""
    entry = 0 if flags & (SYN | ACK) == SYN else flow_get(0, load64(tracker + Tracker.connections), key, 1)
    if not entry:
        return 0
    value, now_s = load64(entry + VALUE), load64(tracker + Tracker.now_s)
    if 1_000_000 * (now_s - (value >> _PATH_BITS)) > (TCP_US if _is_tcp(key) else UDP_US):
        return 0
    store64(entry + VALUE, now_s << _PATH_BITS | value & PATH_MAX)
    return _path_with(tracker, TrackedPath.number, value & PATH_MAX)


@compiled
def note_request(tracker: int, key: int, flags: int, side: int, number: int) -> None:
    """Note that a packet has passed a path, unless it is a reply."""
    request = renew_connection(tracker, key, flags)
    if request and (
        load64(request + TrackedPath.side) != side or load64(request + TrackedPath.number) == number
    ):
        return
    if not request and side == EGRESS and _is_tcp(key) and flags & (SYN | ACK) != SYN:
        return  # a connection from before the tracking counts as outbound
    connections = load64(tracker + Tracker.connections)
    entry = flow_get(0, connections, key, 1) or flow_add(0, connections, key)
    store64(entry + VALUE, load64(tracker + Tracker.now_s) << _PATH_BITS | number)


@compiled
def reply_fork(tracker: int, key: int, flags: int, side: int, fork: int) -> int:
    """Return the fork of a packet to which the rules give ``fork``; 0 if it takes no chain of the site."""
    if side == INGRESS:
        own = _path_with(tracker, TrackedPath.fork, fork)
        if not own or load64(own + TrackedPath.reply_fork):  # any request has taken this chain's return path
            return fork
    request = renew_connection(tracker, key, flags)
    if request and load64(request + TrackedPath.side) != side:
        return load64(request + TrackedPath.reply_fork)
    return fork


@inlined
def _swap_keys(seen: int) -> None:
    for at in range(seen, seen + KEY_BYTES, 8):
        forth = load64(at)
        store64(at, load64(at + BACK))
        store64(at + BACK, forth)


@inlined
def _requests_take(tracker: int, seen: int, return_fork: int) -> bool:
    """Whether the rules give the outbound direction of an inbound packet to the chain with this return path."""
    _swap_keys(seen)
    fork = rule_value(0, load64(tracker + Tracker.outbound_rules), seen)
    _swap_keys(seen)
    own = _path_with(tracker, TrackedPath.fork, fork)
    return own != 0 and load64(own + TrackedPath.reply_fork) == return_fork


@compiled
def tracked_fork(tracker: int, rules: int, frame: int, seen: int, fork: int) -> int:
    """Like ``reply_fork``, for a plain packet and the rule table that gave it ``fork``."""
    if rules == load64(tracker + Tracker.outbound_rules):
        return reply_fork(tracker, seen, tcp_flags(frame, seen), INGRESS, fork)
    if rules == load64(tracker + Tracker.inbound_rules):
        found = reply_fork(tracker, seen + BACK, tcp_flags(frame, seen), EGRESS, fork)
        # A chain without a return path may have lost the connection to a new chain, which then sees both directions.
        return found or (fork if _requests_take(tracker, seen, fork) else 0)
    return fork


class ConnectionTracker:
    """The Python side.

    Attributes:
        address: what the functions above take; 0 while the rules alone are right.
        forks: by the number of each tracked path.
    """

    def __init__(self) -> None:
        self.address, self.forks = 0, dict[int, int]()
        self.connections = number_table(KNOWN_MAX)
        self._memory, self._ports = SharedMemory(Tracker.BYTES), FlowFunction()
        self._outbound = Rules(())
        self._memory.set(Tracker.connections, self.connections.address)

    def follow(self, layers: Sequence[tuple[Rules, int]], forks: Mapping[int, int]) -> None:
        """Track the site's chains. ``layers`` has their rules and rule table, for each side that has some."""
        sides = {path: side for side, (rules, _) in enumerate(layers) for path, _ in rules.rules}
        if len(layers) < 2 or list(sides.values()).count(INGRESS) < 2:
            self.address, self.forks = 0, {}
            return
        self.address, self.forks = self._memory.address, {path: forks[path] for path in sides}
        self._outbound = layers[INGRESS][0]
        tables = {Tracker.outbound_rules: layers[INGRESS][1], Tracker.inbound_rules: layers[EGRESS][1]}
        self._memory.fill({**tables, Tracker.path_count: len(sides)})
        for index, (path, side) in enumerate(sides.items()):
            fields = {
                TrackedPath.number: path,
                TrackedPath.side: side,
                TrackedPath.fork: self.forks[path],
                TrackedPath.reply_fork: self.forks.get(opposite_of(path), 0),
            }
            self._memory.fill(fields, Tracker.paths + index * TrackedPath.BYTES)

    def set_time(self, now_s: int) -> None:
        """Set the time by which connections expire."""
        self._memory.set(Tracker.now_s, now_s)

    def path_of(self, frame: bytes, side: int, path: int) -> int:
        """Return the path of a frame on the slow path, to which the rules give ``path``."""
        if path not in self.forks:
            return path
        packet, asked = parse(frame), self.address + Tracker.asked
        key, has_ports = self._ports.flow_of(packet)
        outbound = reverse_key(key) if side == EGRESS else key
        self._memory.write(Tracker.asked, padded(outbound))
        fork = reply_fork(self.address, asked, packet.tcp_flags, side, self.forks[path])
        if side == INGRESS and (packet.datagram >= 0 or not packet.l4):  # the fast path cannot note it later
            note_request(self.address, asked, packet.tcp_flags, side, path)
        if side == EGRESS and not fork:  # as in ``tracked_fork``
            taken = self._outbound.path_of_flow(packet, outbound, has_ports)
            return path if taken and opposite_of(taken) == path else 0
        return next((number for number, each in self.forks.items() if each == fork), 0)
