"""Logged packets and nftables map elements by netlink. Running ``nft`` per subflow would outlast its handshake.

Source: linux/netfilter/nfnetlink.h, nfnetlink_log.h and nf_tables.h.
"""

import contextlib
import os
import socket
import struct
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from nfvportal.datapath.linux.netlink import (
    NLM_ACK,
    NLM_CREATE,
    NLMSG_ERROR,
    RECEIVE_BYTES,
    SOL_NETLINK,
    NetlinkError,
    iter_attributes,
    iter_messages,
    pack_attribute,
    pack_message,
)
from nfvportal.datapath.linux.socket_buffers import set_receive_buffer

NETLINK_NETFILTER, NETLINK_NO_ENOBUFS, NESTED = 12, 5, 0x8000
BATCH_BEGIN, BATCH_END, SUBSYSTEM_NFTABLES = 16, 17, 10
LOG_PACKET, LOG_CONFIG = 0x400, 0x401
CONFIG_COMMAND, CONFIG_MODE, CONFIG_THRESHOLD, COMMAND_BIND, COPY_PACKET = 1, 2, 5, 1, 2
CONFIG_FLAGS, FLAG_SEQUENCE, PACKET_SEQUENCE = 6, 1, 12
PACKET_INDEV, PACKET_OUTDEV, PACKET_PAYLOAD, PACKET_PREFIX = 4, 5, 9, 10
NEW_ELEMENT, DELETE_ELEMENT = 0xA0C, 0xA0E
TABLE_NAME, SET_NAME, ELEMENTS, LIST_ITEM, ELEMENT_KEY, ELEMENT_DATA, DATA_VALUE = 1, 2, 3, 1, 1, 2, 1
DELETE_CONNECTION, CONNECTION_MARK, CONNECTION_MARK_MASK = 0x102, 8, 21
FAMILY_OF: Final = {4: socket.AF_INET, 6: socket.AF_INET6}
HEADERS_BYTES: Final = 120
BUFFER_BYTES: Final = 1 << 22
_HEADER: Final = struct.Struct("!BxH")


class LoggedPacket(NamedTuple):
    """The headers of a packet, the prefix of the rule that logged it, and the numbers of its interfaces.

    ``number`` counts the packets of its socket, including those that a full buffer has lost.
    """

    data: bytes
    prefix: str
    arrived_by: int
    leaves_by: int
    number: int = 0


def netfilter_socket() -> socket.socket:
    """Return a socket that never blocks. The kernel handles a request before ``send`` returns."""
    return socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, NETLINK_NETFILTER)


def log_socket(group: int, copied_bytes: int = HEADERS_BYTES) -> socket.socket:
    """Return a socket that receives the packets of an NFLOG group without delay.

    Raises:
        OSError: the kernel lacks ``nfnetlink_log``, or another process reads the group.
    """
    opened = netfilter_socket()
    settings = (
        pack_attribute(CONFIG_COMMAND, bytes([COMMAND_BIND]))
        + pack_attribute(CONFIG_MODE, struct.pack("!IBx", copied_bytes, COPY_PACKET))
        + pack_attribute(CONFIG_THRESHOLD, struct.pack("!I", 1))
        + pack_attribute(CONFIG_FLAGS, struct.pack("!H", FLAG_SEQUENCE))
    )
    try:
        opened.setsockopt(SOL_NETLINK, NETLINK_NO_ENOBUFS, 1)
        set_receive_buffer(opened, BUFFER_BYTES)
        _request(opened, pack_message(LOG_CONFIG, NLM_ACK, _HEADER.pack(0, group) + settings))
    except OSError:
        opened.close()
        raise
    return opened


def logged_packets(opened: socket.socket, most: int) -> Iterator[LoggedPacket]:
    """Yield waiting packets, from at most ``most`` reads."""
    for kind, payload in _waiting(opened, most):
        found = dict(iter_attributes(payload[_HEADER.size :])) if kind == LOG_PACKET else {}
        if PACKET_PAYLOAD in found:
            yield LoggedPacket(
                found[PACKET_PAYLOAD],
                found.get(PACKET_PREFIX, b"").rstrip(b"\0").decode(errors="replace"),
                int.from_bytes(found.get(PACKET_INDEV, b"")),
                int.from_bytes(found.get(PACKET_OUTDEV, b"")),
                int.from_bytes(found.get(PACKET_SEQUENCE, b"")),
            )


def pack_element(version: int, table: str, name: str, key: bytes, mark: int | None) -> bytes:
    """Return the message that adds a key with a mark to a map, or deletes the key if ``mark`` is ``None``."""
    element = pack_attribute(ELEMENT_KEY | NESTED, pack_attribute(DATA_VALUE, key))
    if mark is not None:
        element += pack_attribute(ELEMENT_DATA | NESTED, pack_attribute(DATA_VALUE, struct.pack("=I", mark)))
    payload = _HEADER.pack(FAMILY_OF[version], 0) + _name(TABLE_NAME, table) + _name(SET_NAME, name)
    payload += pack_attribute(ELEMENTS | NESTED, pack_attribute(LIST_ITEM | NESTED, element))
    kind, flags = (DELETE_ELEMENT, 0) if mark is None else (NEW_ELEMENT, NLM_CREATE)
    return pack_message(kind, flags, payload)


def commit(opened: socket.socket, messages: Sequence[bytes]) -> None:
    """Apply up to a hundred nftables messages in one transaction.

    Raises:
        OSError: the kernel rejected one of them, and applied none.
    """
    _request(opened, pack_batch(messages))


def pack_batch(messages: Iterable[bytes]) -> bytes:
    """Return nftables messages as one transaction."""
    begin, end = (
        pack_message(kind, 0, _HEADER.pack(0, SUBSYSTEM_NFTABLES)) for kind in (BATCH_BEGIN, BATCH_END)
    )
    return b"".join([begin, *messages, end])


def delete_connections(mark: int) -> None:
    """Delete the conntrack entries that have a mark.

    Raises:
        OSError: the kernel lacks ``nf_conntrack_netlink``.
    """
    selector = pack_attribute(CONNECTION_MARK, mark.to_bytes(4)) + pack_attribute(
        CONNECTION_MARK_MASK, b"\xff" * 4
    )
    with netfilter_socket() as opened:
        _request(
            opened, pack_message(DELETE_CONNECTION, NLM_ACK, _HEADER.pack(socket.AF_UNSPEC, 0) + selector)
        )


def _name(kind: int, text: str) -> bytes:
    return pack_attribute(kind, text.encode() + b"\0")


def _request(opened: socket.socket, message: bytes) -> None:
    opened.send(message)
    codes = [
        -struct.unpack_from("=i", body)[0] for kind, body in _waiting(opened, 256) if kind == NLMSG_ERROR
    ]
    if code := next(filter(None, codes), 0):
        raise NetlinkError(code, os.strerror(code))


def _waiting(opened: socket.socket, most: int) -> Iterator[tuple[int, bytes]]:
    with contextlib.suppress(BlockingIOError):
        for _ in range(most):
            yield from ((kind, payload) for kind, _, payload in iter_messages(opened.recv(RECEIVE_BYTES)))
