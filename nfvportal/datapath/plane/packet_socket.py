"""Sockets that take whole frames from an interface and put them there."""

import contextlib
import fcntl
import socket
import struct
from collections.abc import Container, Iterator
from pathlib import Path
from typing import Final

from nfvportal.datapath.plane.packet_filter import attach
from nfvportal.datapath.plane.packet_ring import ETH_P_ALL, PACKET_STATISTICS, SOL_PACKET

FRAME_MAX: Final = 2048
BURST: Final = 64
RECEIVE_BYTES: Final = 8 << 20
_ADD_MEMBERSHIP, _MR_PROMISC, _AUXDATA, _IGNORE_OUTGOING = 1, 1, 8, 23
# struct tpacket_auxdata: status, two lengths, two offsets, then the tag and its type.
_TAG = struct.Struct("=IIIHHHH")
TAG_VALID, TAG_TYPE_VALID = 1 << 4, 1 << 6
TAG_TYPE: Final = 0x8100
_SO_DETACH_FILTER, _SO_SNDBUFFORCE, _SO_RCVBUFFORCE, _SO_ATTACH_BPF = 27, 32, 33, 50
_SIOCGIFMTU, _SIOCSIFMTU = 0x8921, 0x8922


class PacketSocket:
    """One interface.

    Args:
        interface: its name.
        ether_type: what to take; other frames stay with the kernel.
        is_promiscuous: also take what is addressed to others.

    Attributes:
        dropped: frames that the interface did not take.
        mtu: the interface's, when the socket was opened.
        frame_max: length of the longest frame that passes here, in and out.
        out: descriptor that compiled loops send by.
        ring: where compiled loops read, see ``frame_ring``; 0 where ``frames`` does.

    Raises:
        OSError: no such interface, or the kernel does not allow packet sockets here.
    """

    def __init__(self, interface: str, ether_type: int = ETH_P_ALL, *, is_promiscuous: bool = False) -> None:
        self.interface = interface
        self.dropped = self.ring = 0
        self._socket = self._sender = socket.socket(
            socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_CLOEXEC, 0
        )
        self.out = self._socket.fileno()
        try:
            self.mtu = mtu_of(interface)
            self.frame_max = min(self.mtu + 14, FRAME_MAX)
            self._socket.setsockopt(SOL_PACKET, _IGNORE_OUTGOING, 1)
            enlarge_buffers(self._socket)
            self._socket.bind((interface, ether_type))
            if is_promiscuous:
                member = struct.pack("iHH8s", socket.if_nametoindex(interface), _MR_PROMISC, 0, bytes(8))
                self._socket.setsockopt(SOL_PACKET, _ADD_MEMBERSHIP, member)
        except OSError:
            self._socket.close()
            raise
        # The kernel takes VLAN tags off what it hands to us and tells them beside it; frames of one type have none.
        self._has_tags = ether_type == ETH_P_ALL
        if self._has_tags:
            self._socket.setsockopt(SOL_PACKET, _AUXDATA, 1)
        self._socket.setblocking(False)
        self.mac: bytes = self._socket.getsockname()[4]

    @property
    def is_current(self) -> bool:
        """Whether the interface still exists, with the name, MAC address and MTU that it had when this was opened."""
        try:
            name, *_, mac = self._socket.getsockname()
            mtu = mtu_of(self.interface)
        except OSError:
            return False
        return (name, mac, mtu) == (self.interface, self.mac, self.mtu)

    def fileno(self) -> int:
        """Return the descriptor, for polling."""
        return self._socket.fileno()

    def frames(self) -> Iterator[bytes]:
        """Yield the frames that are there, at most a burst."""
        if self._has_tags:
            yield from self._frames_with_tags()
            return
        receive = self._socket.recv
        for _ in range(BURST):
            try:
                yield receive(FRAME_MAX)
            except BlockingIOError:
                return
            except OSError:
                return  # the interface went down; polling says when it is back

    def _frames_with_tags(self) -> Iterator[bytes]:
        receive, room = self._socket.recvmsg, socket.CMSG_SPACE(_TAG.size)
        for _ in range(BURST):
            try:
                frame, told, _, _ = receive(FRAME_MAX, room)
            except BlockingIOError:
                return
            except OSError:
                return  # the interface went down; polling says when it is back
            yield _tagged(frame, told[0][2]) if told else frame

    def send(self, frame: bytes) -> None:
        """Put a frame on the wire; one that does not fit or finds the queue full is counted."""
        try:
            self._sender.send(frame)
        except OSError:
            self.dropped += 1

    def long_frame(self, number: int) -> list[bytes]:
        """Return the packets of a long frame in the ring; without a ring there are none."""
        return []

    def overflow_count(self) -> int:
        """Return how many frames the kernel dropped since the last call, because we were too slow to take them."""
        return int(struct.unpack("=II", self._socket.getsockopt(SOL_PACKET, PACKET_STATISTICS, 8))[1])

    def clear_error(self) -> None:
        """Forget that the interface was down. Until then, polling reports the socket as ready."""
        self._socket.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)

    def set_filter(self, program: int) -> None:
        """Take only the frames that a loaded BPF program accepts."""
        self._socket.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_BPF, program)

    def set_classic_filter(self, program: bytes) -> None:
        """Take only the frames that an assembled program of classic BPF accepts."""
        attach(self._socket, program)

    def clear_filter(self) -> None:
        """Take all frames again. The socket may be closed."""
        with contextlib.suppress(OSError):
            self._socket.setsockopt(socket.SOL_SOCKET, _SO_DETACH_FILTER, 0)

    def close(self) -> None:
        """Give the socket back."""
        self._socket.close()


def enlarge_buffers(opened: socket.socket) -> None:
    """Set both buffers to ``RECEIVE_BYTES``, or without privileges to the system's limit."""
    for forced, limited in ((_SO_RCVBUFFORCE, socket.SO_RCVBUF), (_SO_SNDBUFFORCE, socket.SO_SNDBUF)):
        try:
            opened.setsockopt(socket.SOL_SOCKET, forced, RECEIVE_BYTES)
        except PermissionError:
            opened.setsockopt(socket.SOL_SOCKET, limited, RECEIVE_BYTES)


def _tagged(frame: bytes, auxiliary: bytes) -> bytes:
    """Return a frame with the tag that the kernel tells beside it."""
    if len(auxiliary) < _TAG.size:
        return frame
    status, *_, tag, tag_type = _TAG.unpack_from(auxiliary)
    if not status & TAG_VALID:
        return frame
    return add_tag(frame, tag_type if status & TAG_TYPE_VALID else TAG_TYPE, tag)


def add_tag(frame: bytes, kind: int, tag: int) -> bytes:
    """Return a frame with a VLAN tag."""
    return frame[:12] + struct.pack("!HH", kind, tag) + frame[12:]


def mtu_of(interface: str) -> int:
    """Return an interface's MTU.

    Raises:
        OSError: no such interface.
    """
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as control:
        answer = fcntl.ioctl(control, _SIOCGIFMTU, struct.pack("16si12x", interface.encode(), 0))
    return int(struct.unpack_from("i", answer, 16)[0])


def mtu_ensure(interface: str, mtu: int) -> None:
    """Raise an interface's MTU to ``mtu`` if it is lower.

    Raises:
        OSError: no such interface, or the device does not allow it.
    """
    if mtu_of(interface) < mtu:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as control:
            fcntl.ioctl(control, _SIOCSIFMTU, struct.pack("16si12x", interface.encode(), mtu))


def is_listened_to(port: str) -> bool:
    """Whether a program takes packets from a port of this namespace by a packet socket."""
    rows = Path("/proc/thread-self/net/packet").read_text().splitlines()[1:]
    # Columns: socket, references, type, protocol, interface, running, ...
    index = str(socket.if_nametoindex(port))
    return any(row.split()[4:6] == [index, "1"] for row in rows)


def lost_between(interfaces: Container[str]) -> int:
    """Return how many frames did not get from these interfaces of this namespace to the other end."""
    return sum(counts[11] for name, counts in _counts().items() if name in interfaces)


def received_by(interface: str) -> tuple[int, int]:
    """Return bytes and frames that an interface of this namespace has received; none of one that is not there."""
    size_bytes, count, *_ = _counts().get(interface, (0, 0))
    return size_bytes, count


def _counts() -> dict[str, list[int]]:
    """Return bytes, frames, errors, drops and four more of receiving, then the same of sending, by interface."""
    rows = (line.split(":") for line in Path("/proc/thread-self/net/dev").read_text().splitlines()[2:])
    return {name.strip(): list(map(int, figures.split())) for name, figures in rows}
