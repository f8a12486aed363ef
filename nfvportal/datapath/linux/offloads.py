"""Offloads that have no ethtool command of their own, and are switched by name."""

import ctypes
import fcntl
import socket
import struct
from contextlib import suppress
from typing import Final

# linux/sockios.h and linux/ethtool.h.
_SIOCETHTOOL, _GET_STRINGS, _SET_FEATURES, _FEATURE_NAMES = 0x8946, 0x1B, 0x3B, 4
_NAME_BYTES, _NAMES_MAX = 32, 256
_UDP_SEGMENTATION: Final = (b"tx-udp-segmentation", b"tx-gso-list")


def udp_segmentation_off(interface: str) -> None:
    """Let the kernel segment offloaded UDP before it leaves by an interface, which may be gone."""
    with suppress(OSError):
        request = struct.pack("=3I", _GET_STRINGS, _FEATURE_NAMES, 0) + bytes(_NAMES_MAX * _NAME_BYTES)
        answer = _ethtool(interface, request)
        count = struct.unpack_from("=I", answer, 8)[0]
        names = [name.rstrip(b"\0") for (name,) in struct.iter_unpack(f"{_NAME_BYTES}s", answer[12:])][:count]
        chosen = sum(1 << bit for bit, name in enumerate(names) if name in _UDP_SEGMENTATION)
        blocks = [struct.pack("=2I", chosen >> first & 0xFFFFFFFF, 0) for first in range(0, count, 32)]
        _ethtool(interface, struct.pack("=2I", _SET_FEATURES, len(blocks)) + b"".join(blocks))


def _ethtool(interface: str, request: bytes) -> bytes:
    data = ctypes.create_string_buffer(request, len(request))
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as control:
        fcntl.ioctl(control, _SIOCETHTOOL, struct.pack("16sP16x", interface.encode(), ctypes.addressof(data)))
    return data.raw
