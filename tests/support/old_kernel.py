"""Makes this kernel refuse what Linux 6.1 lacks, so that the fallbacks run on any machine."""

import ctypes
import errno
import platform
import socket
import struct

import pytest

from nfvportal.datapath.plane.packet_filter import Op, Step, assembled

UDP_SEGMENT = 103
# The system calls bpf and setsockopt.
_CALLS = {"x86_64": (321, 54), "aarch64": (280, 208)}
_LINK_CREATE, _ALLOW, _FAIL = 28, 0x7FFF0000, 0x50000
_PR_SET_SECCOMP, _MODE_FILTER = 22, 2


def refuse_new_features() -> None:
    """Refuse tcx links, and the socket option of the check for offloaded UDP, to this process and its children."""
    if platform.release().startswith("6.1."):
        return  # the product must find out from the kernel's own answers
    if platform.machine() not in _CALLS:
        pytest.skip(f"the system call numbers of {platform.machine()} are unknown")
    bpf, setsockopt = _CALLS[platform.machine()]
    first, second, third = 16, 24, 32  # arguments in struct seccomp_data
    steps = [
        Step(Op.LOAD, 0),
        Step(Op.IF_EQUAL, bpf, no="option"),
        Step(Op.LOAD, first),
        Step(Op.IF_EQUAL, _LINK_CREATE, "fail", "allow"),
        Step(Op.IF_EQUAL, setsockopt, no="allow", label="option"),
        Step(Op.LOAD, second),
        Step(Op.IF_EQUAL, socket.SOL_UDP, no="allow"),
        Step(Op.LOAD, third),
        Step(Op.IF_EQUAL, UDP_SEGMENT, no="allow"),
        Step(Op.RETURN, _FAIL | errno.EINVAL, label="fail"),
        Step(Op.RETURN, _ALLOW, label="allow"),
    ]
    code = ctypes.create_string_buffer(assembled(steps))
    program = struct.pack("@HP", len(steps), ctypes.addressof(code))
    assert ctypes.CDLL(None).prctl(_PR_SET_SECCOMP, _MODE_FILTER, program, 0, 0) == 0
