"""Settings of offloads that have no ethtool command of their own."""

import ctypes
import fcntl
import os
import socket
import struct
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final

from nfvportal.datapath.linux.realtime import PRECEDENCE
from nfvportal.datapath.linux.syscalls import libc_call

# linux/sockios.h and linux/ethtool.h.
_SIOCETHTOOL, _GET_STRINGS, _SET_FEATURES, _FEATURE_NAMES = 0x8946, 0x1B, 0x3B, 4
_NAME_BYTES, _NAMES_MAX = 32, 256
_UDP_SEGMENTATION: Final = (b"tx-udp-segmentation", b"tx-gso-list")
# System calls that have the same numbers on all CPUs, and linux/mount.h.
_FSOPEN, _FSCONFIG, _FSMOUNT, _CLOSE_ON_EXEC, _CREATE = 430, 431, 432, 1, 6


def gro_wait_set(interface: str, duration_ns: int) -> None:
    """Let GRO wait so long for a flow's next segment. Raises ``OSError``."""
    _write_setting(interface, "gro_flush_timeout", duration_ns)


def napi_threaded_set(interface: str, *, is_threaded: bool) -> None:
    """Let a kernel thread receive for an interface with GRO, in place of whoever sends to it. Raises ``OSError``."""
    _write_setting(interface, "threaded", is_threaded)
    for name in Path("/proc").glob("[0-9]*/comm") if is_threaded else ():
        with suppress(OSError):
            if name.read_bytes().startswith(f"napi/{interface}-".encode()):
                os.setpriority(os.PRIO_PROCESS, int(name.parent.name), PRECEDENCE)


def _write_setting(interface: str, name: str, value: int) -> None:
    """``/sys`` may show another network namespace, so this uses a mount that is attached nowhere."""
    with ExitStack() as resources:
        resources.callback(os.close, context := libc_call("syscall", _FSOPEN, b"sysfs", _CLOSE_ON_EXEC))
        libc_call("syscall", _FSCONFIG, context, _CREATE, 0, 0, 0)
        resources.callback(os.close, root := libc_call("syscall", _FSMOUNT, context, _CLOSE_ON_EXEC, 0))
        resources.callback(
            os.close, file := os.open(f"class/net/{interface}/{name}", os.O_WRONLY, dir_fd=root)
        )
        os.write(file, b"%d" % value)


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
