"""The loop between the forwarder and a network function that is not ours.

It puts packets in, and finds of each in order what became of it, by ``plane/fifo_identity.py``. After each burst a
marker goes in, so that drops are known as soon as the packets before it are through; where markers do not pass, a
time-out reveals them. A successor puts in again what had no verdict: verdicts depend on the packet alone.
``crossing.py`` does all this for packets that must come out as they went in.
"""

import json
import socket
import time
from collections import Counter, deque
from typing import Final

from apps.chains.agent.fast.exits import HEADER_ONLY
from apps.chains.agent.fast.releases import Releases
from apps.chains.agent.fast.slots import Slot
from apps.chains.agent.hosts.base import Host, say
from apps.chains.agent.hosts.programs.crossing import (
    CLOSED,
    MUST_LOOK,
    MUST_PUT_IN,
    Crossing,
    admit,
    cross,
    settle,
    take_out,
)
from apps.chains.agent.hosts.programs.ports import FRAME_MIN, Ports
from apps.chains.engine.fields import Field
from apps.chains.engine.packets.packet import parse
from apps.chains.engine.plane.merging import undeclared_writes
from nfvportal.datapath.linux.descriptors import readable
from nfvportal.datapath.plane.fifo_identity import FIRST, INSIDE_MAX, NEXT, count_other, find, leave
from nfvportal.datapath.plane.frame_ring import PACKET_MAX, left_off, skip_frame
from nfvportal.datapath.plane.shared_memory import SharedMemory

# Below the second that merges wait, above any pause of this process.
TIMEOUT_US: Final = 300_000
TELL_EVERY_S: Final = 0.5
TICK_S: Final = 0.005
# So many fields may differ for two packets to be the same one.
NEARLY_FIELDS: Final = 2


class Announcements:
    """The flow keys of the connections that a program has released, from the thread that reads its output."""

    def __init__(self) -> None:
        self.keys: deque[bytes] = deque(maxlen=4096)
        self.crossing: Crossing | None = None

    def add(self, key: bytes) -> None:
        """Leave a key for the thread that forwards packets."""
        self.keys.append(key)
        if self.crossing is not None:
            self.crossing.interrupt()


class Proxy:
    """See the module.

    Args:
        writes: fields that the function may write.
        normalises: whether it may rewrite abnormal packets.
        releases: ``None`` if it may release no connection.
        is_suricata: whether it remembers a released connection beyond its end.
    """

    def __init__(
        self,
        host: Host,
        end: socket.socket,
        ports: Ports,
        writes: frozenset[Field],
        releases: Releases | None,
        *,
        normalises: bool,
        is_suricata: bool,
    ) -> None:
        self._host, self._end, self._ports, self._writes = host, end, ports, writes
        self._releases, self._normalises = releases, normalises
        # An inline program that is merely slow loses nothing; the forwarder restarts one that hangs.
        timeout_us, table = 0 if ports.is_inline else TIMEOUT_US, releases.address if releases else 0
        self._crossing = Crossing(
            host.address, host.bell.fileno(), ports, table, timeout_us, has_writes=bool(writes)
        )
        self.inside = self._crossing.inside
        if releases and is_suricata:
            self._crossing.tag_reuses()
        # Fingerprints that are not what lies in the slots, and behind them that of what came out.
        self._prints = SharedMemory((INSIDE_MAX + 1) * PACKET_MAX)
        self._told: Counter[str] = Counter()
        self._told_fields: set[Field] = set()
        self._tell_at_s, self._overflows = 0.0, 0

    def serve(self, announced: Announcements) -> None:
        """Work until the bell closes."""
        announced.crossing = self._crossing
        while (reason := cross(self._crossing.address, int(self._tell_at_s * 1e9))) != CLOSED:
            self._handle(reason)
            while announced.keys:
                self._release(announced.keys.popleft())
            self._tell_counters()

    def _handle(self, reason: int) -> None:
        if reason == MUST_PUT_IN:
            self._enter()
        elif reason == MUST_LOOK:
            self._look()

    def _release(self, key: bytes) -> None:
        # The packet that released it may also have made the program block it. Then no other comes out.
        if self._releases:
            self._releases.add(key, after_packets=1)

    def _enter(self) -> None:
        """Put in a packet of which only the headers are here, or that the function may change."""
        crossing, frame = self._crossing, self._frame(self._crossing.next_slot)
        if not FRAME_MIN < len(frame) <= PACKET_MAX:
            say(self._end, b"C", json.dumps({"error": 1}))
            admit(crossing.address, 0, 0, 0)
            return
        where = (
            self._print(self.inside.word(NEXT) % INSIDE_MAX, fingerprint_of(frame, self._writes)),
            len(frame),
        )
        while (other := find(self.inside.address, *where)) >= 0 and self._frame(
            crossing.slot_of(other)
        ) != frame:
            # Were one of them dropped, nobody could tell which.
            readable([self._ports], TICK_S)
            while task := take_out(crossing.address):
                self._handle(task)
        admit(crossing.address, *where, time.monotonic_ns() // 1000)
        self._ports.put(frame)

    def _print(self, place: int, fingerprint: bytes) -> int:
        """Keep a fingerprint; return its address."""
        self._prints.write(place * PACKET_MAX, fingerprint)
        return self._prints.address + place * PACKET_MAX

    def _frame(self, number: int) -> bytes:
        """Return the packet of a slot as it goes in."""
        at = self._host.slot(number)
        size, flags = self._host.memory.get(at + Slot.size), self._host.memory.get(at + Slot.flags)
        data = self._host.memory.read(at + Slot.frame, size)
        return padded(data) if flags & HEADER_ONLY else data

    def _look(self) -> None:
        """Settle the frame at which ``take_out`` stopped; it may be a jumbo frame, or a packet that was changed."""
        ring = self._ports.exit.ring
        frame = self._ports.frame_out(left_off(ring))
        skip_frame(ring)
        fingerprint = self._print(INSIDE_MAX, fingerprint_of(frame, self._writes))
        number = leave(self.inside.address, fingerprint, len(frame))
        if number < 0:
            count_other(self.inside.address, fingerprint, len(frame))
            self._tell_undeclared(frame)
            return
        at = self._host.slot(self._crossing.slot_of(number))
        self._host.memory.write(at + Slot.frame, frame[: self._host.memory.get(at + Slot.size)])
        settle(self._crossing.address, number, time.monotonic_ns())

    def _tell_undeclared(self, frame: bytes) -> None:
        """Name what was written without being declared, where what came out is nearly what is next."""
        if self._normalises or not self.inside.depth or len(self._told_fields) == len(Field):
            return
        sent = (
            self.inside.oldest()
            if not self._writes
            else self._frame(self._crossing.slot_of(self.inside.word(FIRST)))
        )
        fields = set(undeclared_writes(parse(sent), parse(frame), self._writes))
        if len(fields) <= NEARLY_FIELDS:
            for field in fields - self._told_fields:
                self._told_fields.add(field)
                say(self._end, b"U", field.value)

    def _overflow_count(self) -> int:
        self._overflows += self._ports.overflow_count()
        return self._overflows

    def _tell_counters(self) -> None:
        now_s = time.monotonic()
        if now_s < self._tell_at_s:
            return
        self._tell_at_s = now_s + TELL_EVERY_S
        if self._ports.is_inline:
            # In case the program lost the last one. It also shows a row that the program is alive.
            self._ports.put_marker(self.inside.word(NEXT))
        now = Counter(self.inside.counters())
        now.update(refused=self._ports.refused, crossing=self._ports.lost_count())
        now["released_flows"] = self._releases.count if self._releases else 0
        now["overflow"] = self._overflow_count()
        if changed := now - self._told:
            self._told = now
            say(self._end, b"C", json.dumps(changed))


def fingerprint_of(frame: bytes, writes: frozenset[Field]) -> bytes:
    """Return what a network function leaves alone in a frame: all but the fields it may write.

    Checksums follow their fields, so a function that writes a field and mends the checksum does not change this.

    >>> fingerprint_of(b"anything", frozenset())
    b'anything'
    """
    if not writes:
        return frame
    packet = parse(frame)
    for field in writes:
        packet.set(field, b"" if field is Field.PAYLOAD else 0)
    return bytes(packet.data)


def padded(data: bytes) -> bytes:
    """Return a header-only copy with zeros for its payload: the kernel wants as many bytes as the header says.

    The copy of an oversized frame becomes too long as well, and is dropped: cut short, it would evade rules.
    """
    packet = parse(data, is_header_only=True)
    if packet.ip_version == 0 or packet.is_broken:
        return data
    return data.ljust(min(packet.l3 + packet.ip_bytes, PACKET_MAX + 1), b"\0")
