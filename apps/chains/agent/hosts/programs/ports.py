"""The two sockets between which a third-party NF is inserted, and the *markers* that reveal what it dropped."""

import secrets
import struct
import time
from typing import Final

from nfvportal.datapath.linux.descriptors import readable
from nfvportal.datapath.plane.bursts import Burst
from nfvportal.datapath.plane.frame_ring import RingSocket, frame_copy, give_back, receive
from nfvportal.datapath.plane.packet_socket import PacketSocket, lost_between
from nfvportal.datapath.plane.shared_memory import SharedMemory

FRAME_MIN: Final = 14
PROBE_WITHIN_S: Final = 0.25
# IEEE 802: local experimental EtherType 1.
MARKER_TYPE: Final = b"\x88\xb5"
_KEY_BYTES: Final = 16
_NUMBER: Final = struct.Struct("=q")
# Of a marker: where its number is, and how long it is.
NUMBER_AT: Final = FRAME_MIN + _KEY_BYTES
MARKER_BYTES: Final = NUMBER_AT + _NUMBER.size
_MARKER_ADDRESSES: Final = bytes.fromhex("020000000002020000000001")
# The bridge discards it for its zero source address.
_HEARTBEAT: Final = (bytes(12) + MARKER_TYPE).ljust(60, b"\0")


class Ports:
    """Packets go in at the interface ``entry``, and come out at ``exit``.

    Args:
        is_inline: whether a supervised program joins them. It loses nothing when it is slow, so no time-out applies.
        inner: further interfaces on the way, whose losses count.

    Raises:
        OSError: an interface cannot be used.
    """

    def __init__(
        self, entry: str, exit: str, *, is_inline: bool = False, inner: tuple[str, ...] = ()
    ) -> None:
        self.is_inline, self._interfaces = is_inline, (entry, exit, *inner)
        self.entry = PacketSocket(entry, 0)
        self.exit = RingSocket(exit, is_promiscuous=True)
        self.burst = Burst()
        self._key = secrets.token_bytes(_KEY_BYTES)
        self._marker = SharedMemory(MARKER_BYTES)
        self._marker.write(0, _MARKER_ADDRESSES + MARKER_TYPE + self._key)
        self.has_markers = False

    def lost_count(self) -> int:
        """Return how many frames the interfaces have lost."""
        return lost_between(self._interfaces)

    def fileno(self) -> int:
        """Return the descriptor that is readable when something came out."""
        return self.exit.fileno()

    @property
    def marker(self) -> int:
        """Address of the frame that is a marker, to be sent with any number."""
        return self._marker.address

    @property
    def refused(self) -> int:
        """Frames that the entry did not take."""
        return self.entry.dropped + self.burst.refused

    @property
    def drops_known_by(self) -> str:
        """How the proxy detects that a packet was dropped."""
        return "markers" if self.has_markers else "time-out"

    def overflow_count(self) -> int:
        """Return how many frames came out since the last call and were lost because we were too slow."""
        return self.exit.overflow_count()

    def put(self, frame: bytes) -> None:
        """Put a packet in."""
        self.entry.send(frame)

    def put_marker(self, number: int) -> None:
        """Put a marker in."""
        self.entry.send(self._marker.read(0, NUMBER_AT) + _NUMBER.pack(number))

    def put_heartbeat(self) -> None:
        """Show a frame to a passive program only. Some report nothing until their next packet arrives."""
        self.entry.send(_HEARTBEAT)

    def frame_out(self, number: int) -> bytes:
        """Return a frame of the exit's ring, also a jumbo frame, which fits no slot. Ask once for each, in order."""
        return frame_copy(self.exit.ring, number) or b"".join(self.exit.long_frame(number))

    def taken(self) -> list[bytes | int]:
        """Return what came out, in order, at most a burst: packets, and numbers of markers."""
        ring, marker = self.exit.ring, self._marker.read(0, NUMBER_AT)
        frames = [self.frame_out(number) for number in range(receive(ring))]
        give_back(ring)
        return [
            _NUMBER.unpack_from(frame, NUMBER_AT)[0] if frame.startswith(marker) else frame
            for frame in frames
        ]

    def markers_probe(self) -> bool:
        """Return whether a marker passes. Only then are markers used."""
        self.put_marker(0)
        deadline_s = time.monotonic() + PROBE_WITHIN_S
        while not self.has_markers and time.monotonic() < deadline_s:
            readable([self], PROBE_WITHIN_S)
            self.has_markers = 0 in self.taken()
        return self.has_markers
