"""The lease file of dhcpcd, which is the server's last reply. Source: RFC 8415, 21.21 and 21.22."""

import struct
from collections.abc import Iterator
from ipaddress import IPv6Network
from typing import Final, NamedTuple

_MESSAGE_HEADER_BYTES, _IA_PD_HEADER_BYTES = 4, 12
_IA_PD, _IA_PREFIX = 25, 26
_OPTION, _PREFIX = struct.Struct("!HH"), struct.Struct("!IIB16s")
_GLOBAL: Final = IPv6Network("2000::/3")
_LENGTHS: Final = range(32, 65)


class Lease(NamedTuple):
    """A delegated prefix. Its lifetimes count from the reply."""

    preferred_s: int
    valid_s: int
    prefix: str


def parse_lease(message: bytes) -> Lease | None:
    """Return the global prefix that is preferred for longest. While a provider renumbers, it sends two."""
    leases = []
    for association in _options(message[_MESSAGE_HEADER_BYTES:], _IA_PD):
        for value in _options(association[_IA_PD_HEADER_BYTES:], _IA_PREFIX):
            if len(value) >= _PREFIX.size:
                preferred_s, valid_s, length, packed = _PREFIX.unpack_from(value)
                if valid_s and length in _LENGTHS:
                    prefix = IPv6Network((packed, length), strict=False)
                    leases += [Lease(preferred_s, valid_s, str(prefix))] if prefix.subnet_of(_GLOBAL) else []
    return max(leases, default=None)


def _options(data: bytes, wanted: int) -> Iterator[bytes]:
    while len(data) >= _OPTION.size:
        code, length = _OPTION.unpack_from(data)
        value, data = data[_OPTION.size : _OPTION.size + length], data[_OPTION.size + length :]
        if code == wanted:
            yield value
