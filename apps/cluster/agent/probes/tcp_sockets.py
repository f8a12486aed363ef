"""Lists the TCP sockets of this network namespace, finds their processes, and resets connections.

Source: sock_diag(7), linux/inet_diag.h, pidfd_getfd(2).
"""

import ctypes
import errno
import os
import socket
import struct
from collections.abc import Collection, Iterator, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from ipaddress import IPv6Address
from pathlib import Path
from typing import Final

from nfvportal.datapath.linux import netlink

NETLINK_SOCK_DIAG: Final = 4
SOCK_DIAG_BY_FAMILY, SOCK_DESTROY = 20, 21
INET_DIAG_INFO: Final = 2
SYS_PIDFD_GETFD: Final = 438
ESTABLISHED, SYN_SENT, FIN_WAIT1, LAST_ACK, LISTEN = 1, 2, 4, 9, 10
_REQUEST: Final = struct.Struct("=BBBxI48s")  # family, protocol, extensions, states, socket ID
_RESPONSE: Final = struct.Struct("=BBxB48s16xI")  # family, state, retransmissions, socket ID, inode
_ENDS: Final = struct.Struct("!HH16s16s")
_INFO: Final = struct.Struct("=52xII")  # tcpi_last_data_recv, tcpi_last_ack_recv


@dataclass(frozen=True, slots=True)
class TcpSocket:
    """A socket of any process.

    Args:
        idle_s: time since it last received data or an acknowledgement.
        inode: 0 if no process holds it.
        handle: identifies it to the kernel, even if its ports are reused.
    """

    state: int
    local: tuple[str, int]
    remote: tuple[str, int]
    retransmissions: int
    idle_s: float
    inode: int
    handle: bytes


def tcp_sockets(*states: int) -> list[TcpSocket]:
    """Return the sockets in these states. IPv4 connections of dual-stack servers have plain IPv4 addresses.

    Raises:
        OSError: the kernel has no socket diagnostics.
    """
    mask, found = sum(1 << state for state in states), []
    for family in (socket.AF_INET, socket.AF_INET6):
        request = _REQUEST.pack(family, socket.IPPROTO_TCP, 1 << (INET_DIAG_INFO - 1), mask, b"")
        found += [_socket(row) for row in _call(SOCK_DIAG_BY_FAMILY, netlink.NLM_DUMP, request)]
    return found


def connections_reset(connections: Sequence[TcpSocket]) -> None:
    """Abort connections, so that their processes reconnect.

    Kernels without ``CONFIG_INET_DIAG_DESTROY`` cannot do that; the socket is then shut down through a copy of the
    process's descriptor, which takes Linux 5.6 and ``CAP_SYS_PTRACE``.

    Raises:
        OSError: neither method is available.
    """
    remaining = set()
    for connection in connections:
        try:
            _call(SOCK_DESTROY, netlink.NLM_ACK, connection.handle)
        except FileNotFoundError:  # closed meanwhile
            continue
        except OSError:
            remaining.add(connection.inode)
    if not (remaining := remaining - {0}):
        return
    owners = [*socket_owners(remaining)]
    if not owners:
        raise PermissionError("SOCK_DESTROY is unavailable, and the member's process is not visible")
    for pid, descriptor in owners:
        _shut_down(pid, descriptor, remaining)


def socket_owners(inodes: Collection[int]) -> Iterator[tuple[int, int]]:
    """Yield the process ID and descriptor of these sockets. Complexity: linear in the host's open files."""
    targets = {f"socket:[{inode}]" for inode in inodes}
    for process in (one for one in Path("/proc").iterdir() if one.name.isdecimal()):
        with suppress(OSError):
            for link in (process / "fd").iterdir():
                with suppress(FileNotFoundError):
                    if str(link.readlink()) in targets:
                        yield int(process.name), int(link.name)


def _shut_down(pid: int, descriptor: int, inodes: Collection[int]) -> None:
    with ExitStack() as stack:
        process = os.pidfd_open(pid)
        stack.callback(os.close, process)
        copy = ctypes.CDLL(None, use_errno=True).syscall(SYS_PIDFD_GETFD, process, descriptor, 0)
        if copy < 0:
            if (code := ctypes.get_errno()) == errno.EBADF:  # closed meanwhile
                return
            raise OSError(f"SOCK_DESTROY is unavailable, and pidfd_getfd failed: {os.strerror(code)}")
        stack.callback(os.close, copy)
        if os.fstat(copy).st_ino in inodes:  # the process may have reused the descriptor
            with socket.socket(fileno=os.dup(copy)) as borrowed, suppress(OSError):
                borrowed.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                borrowed.shutdown(socket.SHUT_RDWR)


def _call(kind: int, flags: int, request: bytes) -> list[bytes]:
    rows: list[bytes] = []
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_SOCK_DIAG) as kernel:
        kernel.settimeout(5.0)
        kernel.send(netlink.pack_message(kind, flags, request))
        while True:
            for received, _, body in netlink.iter_messages(kernel.recv(netlink.RECEIVE_BYTES)):
                if received in (netlink.NLMSG_DONE, netlink.NLMSG_ERROR):
                    if code := -struct.unpack_from("=i", body)[0]:
                        raise OSError(code, os.strerror(code))
                    return rows
                rows.append(body)


def _socket(row: bytes) -> TcpSocket:
    family, state, retransmissions, identity, inode = _RESPONSE.unpack_from(row)
    local_port, remote_port, local, remote = _ENDS.unpack_from(identity)
    info = dict(netlink.iter_attributes(row[_RESPONSE.size :])).get(INET_DIAG_INFO, bytes(_INFO.size))
    return TcpSocket(
        state,
        (_address(family, local), local_port),
        (_address(family, remote), remote_port),
        retransmissions,
        min(_INFO.unpack_from(info)) / 1000,
        inode,
        _REQUEST.pack(family, socket.IPPROTO_TCP, 0, netlink.ALL_BITS, identity),
    )


def _address(family: int, packed: bytes) -> str:
    if family == socket.AF_INET:
        return socket.inet_ntoa(packed[:4])
    return str(IPv6Address(packed).ipv4_mapped or IPv6Address(packed))
