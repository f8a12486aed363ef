"""The UDP socket that carries the probes of one link, with arrival times from the kernel."""

import errno
import fcntl
import math
import socket
import struct
import time
from typing import Protocol

from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.descriptors import file_limit, is_reserved

DSCP_CS6 = 0xC0
PRIORITY_CONTROL = 6
SO_TIMESTAMPNS, SO_BINDTOIFINDEX = 35, 62
MAX_DATAGRAM_BYTES = 2048
IP_MTU_DISCOVER, IP_PMTUDISC_PROBE = 10, 3
SIOCGIFMTU = 0x8921
MAX_DRAIN_COUNT = 256
_TIMESPEC = struct.Struct("=qq")
_INTERFACE = struct.Struct("=16si20x")
_ANCILLARY_BYTES = socket.CMSG_SPACE(_TIMESPEC.size)


class ProbePath(Protocol):
    """Where probes go: from an interface and address of ours to the peer's.

    An empty interface leaves the way to the routes, an empty address the choice to the kernel.
    """

    @property
    def interface(self) -> str:
        """Name, as on the device."""

    @property
    def local(self) -> str:
        """Our IPv4 address."""

    @property
    def peer(self) -> str:
        """The peer's IPv4 address."""


class ProbeSocket:
    """Sends to the peer's end of one path and receives only from there, by that path's interface.

    Many pairs probe from one address and port: the kernel gives each socket what comes from the peer it connected to.

    Raises:
        InvalidInputError: the interface or the local address does not exist, or the agent has too many open files;
            says what to do.
    """

    def __init__(self, path: ProbePath, port: int) -> None:
        self._peer = (path.peer, port)
        self._interface = path.interface
        self._is_connected = False
        self._socket = _udp_socket()
        self._arrivals = Arrivals(self._socket)
        try:
            self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            if path.interface:
                self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, path.interface.encode())
            self.interface_number = self._socket.getsockopt(socket.SOL_SOCKET, SO_BINDTOIFINDEX)
            self._socket.setsockopt(socket.IPPROTO_IP, socket.IP_TOS, DSCP_CS6)
            # No packet of ours is cut into pieces: whether large ones arrive is what the peer wants to know.
            self._socket.setsockopt(socket.IPPROTO_IP, IP_MTU_DISCOVER, IP_PMTUDISC_PROBE)
            self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_PRIORITY, PRIORITY_CONTROL)
            self._socket.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS, 1)
            self._socket.bind((path.local, port))
        except OSError as error:
            self._socket.close()
            raise _in_words(path, port, error) from error
        self._connect()

    def fileno(self) -> int:
        """Return the descriptor, to wait for it."""
        return self._socket.fileno()

    def close(self) -> None:
        """Close the socket."""
        self._socket.close()

    def mtu_bytes(self) -> int:
        """Return the largest packet that the path's interface takes; 0 when it is gone."""
        try:
            return interface_mtu_bytes(self._socket, self._interface)
        except OSError:
            return 0

    def send(self, data: bytes) -> None:
        """Send a probe; a link that cannot take it now simply loses it, as it would later."""
        if not self._is_connected:
            self._connect()
        for _ in range(
            2
        ):  # the first attempt may only bring the word that the peer did not listen to an earlier probe
            try:
                self._socket.send(data)
            except OSError:
                continue
            return

    def drain(self) -> list[tuple[float, bytes]]:
        """Return all that has arrived from the peer's address: (arrival on ``time.monotonic``, bytes)."""
        return [(at_s, data) for at_s, data, sender in self._arrivals.drain() if sender == self._peer]

    def _connect(self) -> None:
        """Connect to the peer; an interface that is down refuses, and is asked again with the next probe."""
        try:
            self._socket.connect(self._peer)
        except OSError:
            return
        self._is_connected = True


class Arrivals:
    """Reads a socket with ``SO_TIMESTAMPNS``, and tells when each datagram came on ``time.monotonic``.

    The kernel notes the wall clock, which may be set while datagrams wait. In doubt they count as later than they came,
    never as earlier: else a link would look silent, or a round trip shorter than nothing.
    """

    def __init__(self, opened: socket.socket) -> None:
        self._socket = opened
        self._offset_s = _offset_s()

    def drain(self) -> list[tuple[float, bytes, object]]:
        """Return what waits: (arrival, bytes, sender)."""
        arrived: list[tuple[float, bytes, object]] = []
        for _ in range(MAX_DRAIN_COUNT):
            try:
                data, ancillary, _, sender = self._socket.recvmsg(MAX_DATAGRAM_BYTES, _ANCILLARY_BYTES)
            except BlockingIOError:
                break
            except OSError:
                continue  # the peer did not listen to an earlier probe
            at_s = math.inf
            for level, kind, value in ancillary:
                if level == socket.SOL_SOCKET and kind == SO_TIMESTAMPNS and len(value) == _TIMESPEC.size:
                    seconds, nanoseconds = _TIMESPEC.unpack(value)
                    at_s = seconds + nanoseconds / 1e9
            arrived.append((at_s, data, sender))
        before_s, self._offset_s = self._offset_s, _offset_s()
        offset_s, now_s = max(before_s, self._offset_s), time.monotonic()
        return [(min(at_s + offset_s, now_s), data, sender) for at_s, data, sender in arrived]


def interface_mtu_bytes(opened: socket.socket, interface: str) -> int:
    """Return the largest packet that an interface takes, asked by any socket.

    Raises:
        OSError: there is no such interface.
    """
    answer = fcntl.ioctl(opened, SIOCGIFMTU, _INTERFACE.pack(interface.encode(), 0))
    return int(_INTERFACE.unpack(answer)[1])


def _offset_s() -> float:
    """Return the monotonic clock less the wall clock. In this order, a pause between the readings makes it larger."""
    wall_s = time.time()
    return time.monotonic() - wall_s


def _udp_socket() -> socket.socket:
    """Return a new socket, unless that would leave the agent too few files for its other work."""
    try:
        opened = socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    except OSError as error:
        if error.errno != errno.EMFILE:
            raise
    else:
        if not is_reserved(opened.fileno()):
            return opened
        opened.close()
    words = f"the agent is at its limit of {file_limit():,} open files: raise LimitNOFILE of its service"
    raise InvalidInputError("interface", words)


def _in_words(path: ProbePath, port: int, error: OSError) -> InvalidInputError:
    """Return what is wrong with a path's place on this device, and what to do."""
    if error.errno == errno.EADDRNOTAVAIL:
        words = f"{path.local} is not an address of this device: add it to {path.interface}, or correct the inventory"
        return InvalidInputError("local", words)
    if error.errno == errno.EADDRINUSE:
        return InvalidInputError(
            "local", f"port {port} of {path.local} is used by another program: choose another"
        )
    if isinstance(error, PermissionError):
        return InvalidInputError("interface", f"{path.interface} needs an agent that runs as root")
    if error.errno != errno.ENODEV:
        return InvalidInputError("interface", f"{path.interface} cannot be probed: {error.strerror}")
    words = f"{path.interface} does not exist on this device: connect it, or correct the inventory"
    return InvalidInputError("interface", words)
