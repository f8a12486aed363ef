"""Multipath TCP of this device by generic netlink and socket diagnosis: endpoints, limits, live subflows.

Source: linux/mptcp_pm.h, linux/mptcp.h, linux/inet_diag.h.
"""

import errno
import os
import socket
import struct
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from ipaddress import IPv6Address, ip_address

from nfvportal.datapath.linux.netlink import (
    NetlinkError,
    family_of,
    iter_attributes,
    iter_messages,
    pack_attribute,
    pack_message,
)
from nfvportal.datapath.linux.sysctls import ensure_sysctl

NETLINK_GENERIC = 16
NETLINK_SOCK_DIAG = 4
GENL_ID_CTRL = 16
CTRL_GETFAMILY, CTRL_FAMILY_ID, CTRL_FAMILY_NAME = 3, 1, 2
PM_ADD_ADDR, PM_DEL_ADDR, PM_GET_ADDR, PM_SET_LIMITS, PM_GET_LIMITS = 1, 2, 3, 5, 6
PM_ATTR_ADDR, PM_ATTR_RCV_ADD_ADDRS, PM_ATTR_SUBFLOWS = 1, 2, 3
ADDR_FAMILY, ADDR_ID, ADDR_ADDR4, ADDR_ADDR6, ADDR_FLAGS, ADDR_IF_IDX = 1, 2, 3, 4, 6, 7
FLAG_SUBFLOW = 1 << 1
SOCK_DIAG_BY_FAMILY = 20
DIAG_INFO, DIAG_ULP_INFO = 2, 19
ULP_INFO_MPTCP = 3
SUBFLOW_TOKEN_LOC = 2
TCP_ESTABLISHED = 1
NO_MPTCP = "the kernel of this device has no Multipath TCP"
_GENL = struct.Struct("=BBH")
_DIAG_ADDRESSES = struct.Struct("!HH16s16s")
# In all, also those of other programs such as NetworkManager. Newer kernels may allow more.
MAX_ENDPOINTS = 8
PASSING_ID = 255  # of the endpoint that comes and goes, see ``MptcpKernel.look_again``


@dataclass(frozen=True, slots=True, order=True)
class MptcpEndpoint:
    """An address over which the kernel opens subflows."""

    address: str
    interface_number: int


@dataclass(frozen=True, slots=True)
class Subflow:
    """One live subflow of a Multipath TCP connection.

    Args:
        token: local token of the connection: the same for all its subflows.
        bytes_acked: bytes the peer acknowledged on this subflow.
    """

    token: int
    local_address: str
    local_port: int
    remote_address: str
    remote_port: int
    rtt_ms: float
    cwnd: int
    bytes_acked: int
    bytes_received: int


def switches_set(switches: Mapping[str, tuple[str, str]], *, is_wanted: bool) -> None:
    """Give those of a table of ``multipath_switches.py`` that this kernel has our values, or its own again."""
    for name, (ours, before) in switches.items():
        ensure_sysctl(name.replace(".", "/"), ours if is_wanted else before)


def require_mptcp() -> None:
    """Check that programs in this network namespace can open Multipath TCP sockets.

    Raises:
        OSError: they cannot; says why.
    """
    try:
        socket.socket(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_MPTCP).close()
    except OSError as error:
        if error.errno == errno.ENOPROTOOPT:
            raise OSError("Multipath TCP is disabled on this device: set net.mptcp.enabled to 1") from error
        if error.errno in (errno.EPROTONOSUPPORT, errno.EINVAL):
            raise OSError(NO_MPTCP) from error
        raise


class MptcpKernel:
    """The kernel's path manager of this network namespace.

    Raises:
        NetlinkError: the kernel has no Multipath TCP.
    """

    def __init__(self) -> None:
        self._socket = socket.socket(
            socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, NETLINK_GENERIC
        )
        self._socket.settimeout(5.0)
        self._diagnosis = socket.socket(
            socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, NETLINK_SOCK_DIAG
        )
        self._diagnosis.settimeout(5.0)
        payload = _GENL.pack(CTRL_GETFAMILY, 1, 0) + pack_attribute(CTRL_FAMILY_NAME, b"mptcp_pm\0")
        try:
            (answer,) = self._ask(GENL_ID_CTRL, payload, 0)
        except NetlinkError as error:
            self.close()
            raise NetlinkError(error.errno, NO_MPTCP) from error
        family = dict(iter_attributes(answer[_GENL.size :]))[CTRL_FAMILY_ID]
        self._family = struct.unpack("=H", family[:2])[0]

    def close(self) -> None:
        """Close the sockets."""
        self._socket.close()
        self._diagnosis.close()

    def endpoints(self) -> dict[MptcpEndpoint, int]:
        """Return the subflow endpoints and the kernel's id of each."""
        found = {}
        for inner in self._entries():
            flags = int.from_bytes(inner.get(ADDR_FLAGS, bytes(4)), "little")
            if flags & FLAG_SUBFLOW:
                number = int.from_bytes(inner.get(ADDR_IF_IDX, bytes(4)), "little")
                endpoint = MptcpEndpoint(str(ip_address(inner.get(ADDR_ADDR4) or inner[ADDR_ADDR6])), number)
                found[endpoint] = inner.get(ADDR_ID, b"\0")[0]
        return found

    def _entries(self) -> list[dict[int, bytes]]:
        """Return the attributes of all endpoints, whatever their flags."""
        bodies = self._ask(self._family, _GENL.pack(PM_GET_ADDR, 1, 0), 0x300)
        outers = (dict(iter_attributes(body[_GENL.size :])) for body in bodies)
        return [dict(iter_attributes(outer.get(PM_ATTR_ADDR, b""))) for outer in outers]

    def add_endpoint(self, endpoint: MptcpEndpoint, endpoint_id: int = 0) -> None:
        """Let the kernel open subflows over an address.

        Args:
            endpoint_id: by which it shall be known; 0: the kernel chooses.

        Raises:
            NetlinkError: the kernel refused; says why.
        """
        inner = pack_attribute(ADDR_FLAGS, struct.pack("=I", FLAG_SUBFLOW))
        inner += pack_attribute(ADDR_IF_IDX, struct.pack("=i", endpoint.interface_number))
        if endpoint_id:
            inner += pack_attribute(ADDR_ID, bytes([endpoint_id]))
        try:
            self._add(endpoint.address, inner)
        except NetlinkError as error:
            count = len(self._entries())  # Linux 6.1 answers EINVAL whatever the cause
            cause = f"the kernel allows only {count} in all" if count >= MAX_ENDPOINTS else error.strerror
            words = f"cannot add the MPTCP endpoint {endpoint.address}: {cause}. See: ip mptcp endpoint"
            raise NetlinkError(error.errno, words) from error

    def look_again(self) -> None:
        """Have the kernel open the subflows that connections lack.

        It looks at a connection when it is established, and when an endpoint comes. One that was just being established
        while the endpoints came would have one subflow for ever. So an endpoint that allows nothing comes and goes,
        if the kernel has room for it.
        """
        try:
            self._add("127.0.0.1", pack_attribute(ADDR_ID, bytes([PASSING_ID])))
        except NetlinkError:  # no room, or an agent that was killed in between left it there
            if bytes([PASSING_ID]) not in (entry.get(ADDR_ID) for entry in self._entries()):
                return
        self.delete_endpoint(PASSING_ID)

    def _add(self, address: str, more: bytes) -> None:
        inner = pack_attribute(ADDR_FAMILY, struct.pack("=H", family_of(address)))
        inner += (
            pack_attribute(ADDR_ADDR6 if ":" in address else ADDR_ADDR4, ip_address(address).packed) + more
        )
        self._do(PM_ADD_ADDR, pack_attribute(PM_ATTR_ADDR | 0x8000, inner))

    def delete_endpoint(self, endpoint_id: int) -> None:
        """Stop opening subflows over an endpoint."""
        inner = pack_attribute(ADDR_ID, bytes([endpoint_id]))
        self._do(PM_DEL_ADDR, pack_attribute(PM_ATTR_ADDR | 0x8000, inner))

    def limits(self) -> tuple[int, int]:
        """Return (subflows, accepted ADD_ADDR) allowed per connection."""
        body = next(iter(self._ask(self._family, _GENL.pack(PM_GET_LIMITS, 1, 0), 0)), b"")
        found = dict(iter_attributes(body[_GENL.size :]))
        subflows = int.from_bytes(found.get(PM_ATTR_SUBFLOWS, bytes(4)), "little")
        return subflows, int.from_bytes(found.get(PM_ATTR_RCV_ADD_ADDRS, bytes(4)), "little")

    def set_limits(self, subflow_count: int, add_addr_count: int) -> None:
        """Allow so many subflows and accepted ADD_ADDR per connection; both 0..8."""
        payload = pack_attribute(PM_ATTR_RCV_ADD_ADDRS, struct.pack("=I", add_addr_count))
        self._do(PM_SET_LIMITS, payload + pack_attribute(PM_ATTR_SUBFLOWS, struct.pack("=I", subflow_count)))

    def subflows(self) -> list[Subflow]:
        """Return the established Multipath TCP subflows. Complexity: two dumps of the TCP table."""
        extensions = (1 << (DIAG_INFO - 1)) & 0xFF
        found: list[Subflow] = []
        for family in (socket.AF_INET, socket.AF_INET6):
            request = struct.pack(
                "=BBBBI48x", family, socket.IPPROTO_TCP, extensions, 0, 1 << TCP_ESTABLISHED
            )
            self._diagnosis.send(pack_message(SOCK_DIAG_BY_FAMILY, 0x300, request))
            found += filter(None, map(_subflow, _answers(self._diagnosis)))
        return found

    def _do(self, command: int, payload: bytes) -> None:
        for _ in self._ask(self._family, _GENL.pack(command, 1, 0) + payload, 4):
            pass

    def _ask(self, family: int, payload: bytes, flags: int) -> list[bytes]:
        self._socket.send(pack_message(family, flags, payload))
        if flags == 0:
            return list(_answers(self._socket, count=1))
        return list(_answers(self._socket))


def _answers(sock: socket.socket, count: int = 0) -> Iterator[bytes]:
    """Yield bodies until the dump is done, the command is acknowledged, or ``count`` answers have come."""
    seen = 0
    while True:
        for kind, _, body in iter_messages(sock.recv(1 << 18)):
            if kind == 3:
                return
            if kind == 2:
                code = -struct.unpack_from("=i", body)[0]
                if code:
                    raise NetlinkError(code, os.strerror(code))
                return
            yield body
            seen += 1
            if seen == count:
                return


def _subflow(body: bytes) -> Subflow | None:
    """Return the subflow in an inet_diag answer; ``None`` for plain TCP."""
    local_port, remote_port, local, remote = _DIAG_ADDRESSES.unpack_from(body, 4)
    found = dict(iter_attributes(body[72:]))
    ulp = dict(iter_attributes(found.get(DIAG_ULP_INFO, b"")))
    mptcp = dict(iter_attributes(ulp.get(ULP_INFO_MPTCP, b"")))
    info = found.get(DIAG_INFO, b"")
    if SUBFLOW_TOKEN_LOC not in mptcp or len(info) < 136:
        return None
    rtt_us = struct.unpack_from("=I", info, 68)[0]
    cwnd = struct.unpack_from("=I", info, 80)[0]
    bytes_acked, bytes_received = struct.unpack_from("=QQ", info, 120)
    return Subflow(
        token=int.from_bytes(mptcp[SUBFLOW_TOKEN_LOC][:4], "little"),
        local_address=_address(body[0], local),
        local_port=local_port,
        remote_address=_address(body[0], remote),
        remote_port=remote_port,
        rtt_ms=rtt_us / 1000,
        cwnd=cwnd,
        bytes_acked=bytes_acked,
        bytes_received=bytes_received,
    )


def _address(family: int, packed: bytes) -> str:
    """Return an address as it is on the wire; a socket of IPv6 may speak IPv4."""
    if family == socket.AF_INET:
        return str(ip_address(packed[:4]))
    return str(IPv6Address(packed).ipv4_mapped or IPv6Address(packed))
