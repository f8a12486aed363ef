"""Completes a client's handshake only after the server has accepted the connection.

The kernel answers a SYN as soon as it has passed all firewalls. An nftables rule recognises that SYN-ACK by its
listener's packet priority, copies it to the proxy and drops it. The proxy then connects to the server, and sends either
the SYN-ACK or a reset. Where the rule or the packet log is missing, the handshake completes at once.
"""

import asyncio
import contextlib
import socket
import struct
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from ipaddress import ip_address
from typing import Final

from apps.wan.bonding.agent.proxy.relay import Address
from nfvportal.datapath.linux.netfilter import log_socket, logged_packets
from nfvportal.datapath.linux.numbers import PROXY_HANDLE, PROXY_LOG_GROUP

# Further handshakes complete at once, so that a scan of dead addresses holds up nobody.
MAX_PENDING, MAX_REFUSED = 1024, 65_536
# A client that has given up, as for a server's other address, never completes its handshake.
CLIENT_WITHIN_S: Final = 10.0
# Less than the second after which the other clients repeat their SYN.
LAST_ACK_WITHIN_S: Final = 0.5
MAX_READS: Final = 64
_RST_ACK: Final = 0x14
Connect = Callable[[Address, Address], Awaitable[socket.socket]]


@dataclass(slots=True)
class _Pending:
    """``reply`` is the kernel's newest SYN-ACK, and ``upstream`` leads to the server once that has accepted."""

    number: int
    reply: bytes
    task: asyncio.Task[None] | None = None
    upstream: socket.socket | None = None


class Handshakes:
    """The delayed handshakes of one process."""

    def __init__(self) -> None:
        self._sockets: tuple[socket.socket, ...] = ()
        self._connectors: dict[int, Connect] = {}
        self._pending: dict[tuple[Address, Address], _Pending] = {}
        # The kernel repeats its SYN-ACK for a minute after our reset. Oldest first.
        self._refused: dict[bytes, None] = {}

    def open(self) -> None:
        """Start to read the packet log. It needs ``CAP_NET_ADMIN``.

        Raises:
            OSError: the kernel has none, or another process reads it.
        """
        log = log_socket(PROXY_LOG_GROUP)
        kind = socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.IPPROTO_RAW
        self._sockets = log, socket.socket(socket.AF_INET, *kind)
        with contextlib.suppress(OSError):  # a kernel without IPv6
            self._sockets += (socket.socket(socket.AF_INET6, *kind),)
        asyncio.get_running_loop().add_reader(log, self._read, log)

    def close(self) -> None:
        """Leave the packet log to the next process."""
        if self._sockets:
            asyncio.get_running_loop().remove_reader(self._sockets[0])
            for each in self._sockets:
                each.close()
        self._sockets = ()

    def start(self, number: int, connect: Connect) -> int:
        """Delay a site pair's handshakes; return the packet priority that its listener must have."""
        self._connectors[number] = connect
        return PROXY_HANDLE << 16 | number if self._sockets else 0

    def stop(self, number: int) -> None:
        """Abandon a site pair's unanswered handshakes. Their clients repeat the SYN, which is then forwarded."""
        self._connectors.pop(number, None)
        for pending in self._pending.values():
            if pending.number == number and pending.task and not pending.upstream:
                pending.task.cancel()

    async def finish(self, number: int) -> None:
        """Stop, and let clients complete the handshakes that we have answered. Without a listener, they get a reset."""
        self.stop(number)
        if tasks := [each.task for each in self._pending.values() if each.number == number and each.task]:
            await asyncio.wait(tasks, timeout=LAST_ACK_WITHIN_S)

    def take(self, client: Address, server: Address) -> socket.socket | None:
        """Return the other half of an accepted connection; ``None`` if its handshake was not delayed."""
        if (pending := self._pending.pop((client, server), None)) is None:
            return None
        upstream, pending.upstream = pending.upstream, None
        if pending.task:
            pending.task.cancel()
        return upstream

    def _read(self, log: socket.socket) -> None:
        for packet in logged_packets(log, MAX_READS):
            if packet.prefix.isdigit() and int(packet.prefix) in self._connectors:
                self._delay(int(packet.prefix), packet.data)

    def _delay(self, number: int, reply: bytes) -> None:
        ends = _ends_of(reply)
        if _reset_for(reply) in self._refused:
            self._send(_reset_for(reply))
        elif pending := self._pending.get(ends):
            pending.reply = reply
            if pending.upstream:
                self._send(reply)
        elif len(self._pending) >= MAX_PENDING:
            self._send(reply)
        else:
            self._pending[ends] = added = _Pending(number, reply)
            added.task = asyncio.create_task(self._complete(added, self._connectors[number]))
            added.task.add_done_callback(lambda _: self._forget(added))

    async def _complete(self, pending: _Pending, connect: Connect) -> None:
        try:
            pending.upstream = await connect(*_ends_of(pending.reply))
        except OSError:
            self._refuse(pending.reply)
        else:
            self._send(pending.reply)
            await asyncio.sleep(CLIENT_WITHIN_S)
            self._refuse(pending.reply)

    def _refuse(self, reply: bytes) -> None:
        if len(self._refused) >= MAX_REFUSED:
            del self._refused[next(iter(self._refused))]
        self._refused[reset := _reset_for(reply)] = None
        self._send(reset)

    def _forget(self, pending: _Pending) -> None:
        if self._pending.get(ends := _ends_of(pending.reply)) is pending:
            del self._pending[ends]
        if pending.upstream:
            pending.upstream.close()

    def _send(self, packet: bytes) -> None:
        if self._sockets:
            with contextlib.suppress(OSError):  # the kernel repeats its SYN-ACK
                self._sockets[-1 if _is_ipv6(packet) else 1].sendto(
                    _with_checksum(packet), (_ends_of(packet)[0][0], 0)
                )


def _is_ipv6(packet: bytes) -> bool:
    return packet[0] >> 4 == 6


def _split(packet: bytes) -> tuple[bytes, bytes, bytes]:
    """Return the IP header, its two addresses, and the TCP segment. The kernel's SYN-ACK has no extension headers."""
    size = 40 if _is_ipv6(packet) else 4 * (packet[0] & 0x0F)
    return packet[:size], packet[8:40] if _is_ipv6(packet) else packet[12:20], packet[size:]


def _ends_of(reply: bytes) -> tuple[Address, Address]:
    """Return the client and the server."""
    _, addresses, segment = _split(reply)
    server, client = addresses[: len(addresses) // 2], addresses[len(addresses) // 2 :]
    server_port, client_port = struct.unpack_from("!HH", segment)
    return (str(ip_address(client)), client_port), (str(ip_address(server)), server_port)


def _reset_for(reply: bytes) -> bytes:
    """Return the packet that refuses a SYN, the same for each of its SYN-ACKs. The kernel completes an IPv4 header."""
    _, addresses, segment = _split(reply)
    reset = struct.pack("!4s4x4sBB6x", segment[:4], segment[8:12], 5 << 4, _RST_ACK)
    if _is_ipv6(reply):
        return struct.pack("!B3xHBB", 0x60, len(reset), socket.IPPROTO_TCP, 64) + addresses + reset
    return struct.pack("!B7xBB2x", 0x45, 64, socket.IPPROTO_TCP) + addresses + reset


def _with_checksum(packet: bytes) -> bytes:
    """A logged packet has none yet, because the kernel leaves that to the network card."""
    header, addresses, segment = _split(packet)
    total = int.from_bytes(addresses + segment[:16] + segment[18:]) + socket.IPPROTO_TCP + len(segment)
    return header + segment[:16] + (-total % 0xFFFF).to_bytes(2) + segment[18:]
