"""Probes a TCP port without completing a handshake, so that the server neither accepts nor logs a connection."""

import errno
import secrets
import selectors
import socket
import struct
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from typing import Final

from apps.cluster.engine.peer_checks import PortState
from nfvportal.datapath.plane.packet_filter import Op, Step, assembled, attach

# All attempts must fail: at 20 % loss in each direction, that happens by chance in 3 of 10,000 probes.
ATTEMPTS: Final = 8
ATTEMPT_EVERY_S: Final = 0.2
IP_MTU: Final = 14
HEADERS_BYTES: Final = 40
SMALL_BYTES: Final = HEADERS_BYTES + 2  # shows whether SYNs with data pass at all
TIMESTAMPS_BYTES: Final = 12
MAX_PACKET_BYTES: Final = 9_000
SYN: Final = 0x02
TCPI_OPTIONS, TCPI_OPT_TIMESTAMPS = 5, 1  # an offset and a bit in struct tcp_info
_TCP: Final = struct.Struct("!HHIIBBHHH")
Endpoint = tuple[str, int]


@dataclass(frozen=True, slots=True)
class Handshake:
    """The result of a port probe. If the port is open: our address, and the largest packet that TCP would send."""

    state: PortState
    local: str = ""
    packet_bytes: int = 0


def port_probe(peer: Endpoint) -> Handshake:
    """Send SYNs until one is acknowledged. Needs no privileges."""
    state = PortState.TIMEOUT
    with ExitStack() as stack:
        pending = stack.enter_context(selectors.DefaultSelector())
        for _ in range(ATTEMPTS):
            attempt = stack.enter_context(probe_socket())
            if attempt.connect_ex(peer) in (0, errno.EINPROGRESS):
                pending.register(attempt, selectors.EVENT_WRITE, attempt)
            else:
                state = PortState.UNREACHABLE
            while ready := pending.select(ATTEMPT_EVERY_S):
                done = pending.unregister(ready[0][0].fileobj).data
                error = done.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
                if not error:
                    return Handshake(PortState.OPEN, done.getsockname()[0], full_packet_bytes(done))
                state = PortState.REFUSED if error == errno.ECONNREFUSED else PortState.UNREACHABLE
    return Handshake(state)


def probe_socket() -> socket.socket:
    """Return a socket for which Linux delays the handshake's last ACK by 200 ms, and whose close sends a reset."""
    opened = socket.socket(socket.AF_INET, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
    opened.setsockopt(socket.IPPROTO_TCP, socket.TCP_DEFER_ACCEPT, 1)
    opened.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    return opened


def full_packet_bytes(connected: socket.socket) -> int:
    """Return the size of a full packet, which reflects MSS clamping and the known path MTU."""
    options = connected.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 8)[TCPI_OPTIONS]
    headers_bytes = HEADERS_BYTES + (TIMESTAMPS_BYTES if options & TCPI_OPT_TIMESTAMPS else 0)
    return min(connected.getsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG) + headers_bytes, MAX_PACKET_BYTES)


def size_probe(local: str, peer: Endpoint, size_bytes: int) -> bool | None:
    """Return whether a SYN padded to this size reaches an open port; the server discards the padding.

    ``None`` if that is unknown: without ``CAP_NET_RAW``, behind a firewall that drops every SYN with data, or when
    path MTU discovery has just lowered the size.
    """
    with suppress(OSError):
        if _is_acknowledged(local, peer, size_bytes, ATTEMPTS // 2):
            return True
        # Alternate the sizes, so that an outage that begins or ends meanwhile is not taken for a size limit.
        for _ in range(ATTEMPTS // 4):
            if not _is_acknowledged(local, peer, SMALL_BYTES, ATTEMPTS // 2):
                return None
            if _is_acknowledged(local, peer, size_bytes, 2):
                return True
        if _is_acknowledged(local, peer, SMALL_BYTES, ATTEMPTS // 2):
            return False
    return None


def _is_acknowledged(local: str, peer: Endpoint, size_bytes: int, attempts: int) -> bool:
    """Send a padded SYN from a reserved port. No socket is connected there, so the kernel resets the response.

    The kernel decides whether routers may fragment it, as it does for the member's own packets.
    """
    with (
        socket.socket() as reserved,
        socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_TCP) as raw,
    ):
        reserved.bind((local, 0))
        own = reserved.getsockname()
        attach(raw, _only_to(own[1]))
        raw.bind((local, 0))
        raw.connect((peer[0], 0))
        if raw.getsockopt(socket.IPPROTO_IP, IP_MTU) < size_bytes:
            raise OSError(errno.EMSGSIZE, "the path MTU has just been lowered")
        raw.setblocking(False)
        with suppress(BlockingIOError):
            while raw.recv(1):  # other traffic, queued before the filter was attached
                pass
        raw.settimeout(ATTEMPT_EVERY_S)
        segment = padded_syn(own, peer, size_bytes - HEADERS_BYTES, secrets.randbits(32))
        for _ in range(attempts):
            with suppress(PermissionError):  # dropped by this host's firewall
                raw.send(segment)
            with suppress(TimeoutError):
                return bool(raw.recv(1))
    return False


def _only_to(port: int) -> bytes:
    """Return a socket filter for TCP segments to a port, in IPv4 packets without options."""
    return assembled(
        [
            Step(Op.LOAD_HALF, 22),
            Step(Op.IF_EQUAL, port, no="drop"),
            Step(Op.RETURN, HEADERS_BYTES),
            Step(Op.RETURN, 0, label="drop"),
        ]
    )


def padded_syn(own: Endpoint, peer: Endpoint, padding_bytes: int, sequence_number: int) -> bytes:
    """Return a TCP segment."""
    fields = own[1], peer[1], sequence_number, 0, _TCP.size << 2, SYN, 0xFFFF
    addresses = socket.inet_aton(own[0]) + socket.inet_aton(peer[0])
    # A number modulo 0xFFFF is the one's complement sum of its 16-bit words; zero padding adds nothing to it.
    total = (
        int.from_bytes(addresses + _TCP.pack(*fields, 0, 0)) + socket.IPPROTO_TCP + _TCP.size + padding_bytes
    )
    return _TCP.pack(*fields, -total % 0xFFFF, 0) + bytes(padding_bytes)
