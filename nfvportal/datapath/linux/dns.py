"""Recursive DNS queries for addresses. Source: RFC 1035, section 4."""

import secrets
import struct
from ipaddress import ip_address
from typing import Final

from nfvportal.common.inputs.domain_names import ascii_name

DNS_PORT: Final = 53
# IP version -> type of record.
RECORD_TYPES: Final = {4: 1, 6: 28}
RESPONSE_CODES: Final = {0: "NOERROR", 2: "SERVFAIL", 3: "NXDOMAIN", 5: "REFUSED"}
_RECORD: Final = struct.Struct("!H6xH")
_HEADER_BYTES, _CNAME, _STEPS_MAX = 12, 5, 256


def address_query(name: str, version: int) -> bytes:
    """Return a query with a random ID."""
    labels = b"".join(bytes([len(label)]) + label for label in ascii_name(name.rstrip(".")).split(b"."))
    header = secrets.token_bytes(2) + struct.pack("!HH6x", 0x0100, 1)
    return header + labels + struct.pack("!xHH", RECORD_TYPES[version], 1)


def answered_addresses(query: bytes, response: bytes) -> list[str]:
    """Return the addresses in the response to a query. A malformed one raises ``ValueError``."""
    found, at, wanted = [], len(query), int.from_bytes(query[-4:-2])
    try:
        for _ in range(int.from_bytes(response[6:8])):
            while 0 < response[at] < 0xC0:  # labels, up to the root or a pointer
                at += 1 + response[at]
            at += 2 if response[at] else 1
            kind, size = _RECORD.unpack_from(response, at)
            at += _RECORD.size + size
            if kind == wanted:
                found.append(str(ip_address(response[at - size : at])))
    except (IndexError, struct.error) as error:
        raise ValueError("the response is cut short") from error
    return found


def aliases_in(response: bytes) -> list[str]:
    """Return the name in a response's question, and the targets of its CNAME records. Raises ``ValueError``."""
    try:
        name, at = _name_at(response, _HEADER_BYTES)
        names, at = [name], at + 4
        for _ in range(int.from_bytes(response[6:8])):
            at = _name_at(response, at)[1]
            kind, size = _RECORD.unpack_from(response, at)
            at += _RECORD.size + size
            if kind == _CNAME:
                names.append(_name_at(response, at - size)[0])
    except (IndexError, struct.error) as error:
        raise ValueError("the response is cut short") from error
    return names


def _name_at(message: bytes, at: int) -> tuple[str, int]:
    """Return a name in lower case, and the position behind it."""
    labels, end = list[bytes](), 0
    for _ in range(_STEPS_MAX):
        if not (size := message[at]):
            return b".".join(labels).lower().decode("latin-1"), end or at + 1
        if size >= 0xC0:
            end, at = end or at + 2, int.from_bytes(message[at : at + 2]) & 0x3FFF
        else:
            labels.append(message[at + 1 : at + 1 + size])
            at += 1 + size
    raise ValueError("a name points at itself")
