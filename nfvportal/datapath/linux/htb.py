"""A class of an HTB qdisc, and the netlink message that creates or changes it. Source: linux/pkt_sched.h."""

import struct
from typing import Final, NamedTuple

from nfvportal.datapath.linux.netlink import NLM_ACK, NLM_CREATE, RTM_NEWTCLASS, pack_attribute, pack_message
from nfvportal.datapath.linux.numbers import QDISC_HANDLE

MAJOR: Final = QDISC_HANDLE << 16
QUANTUM_BYTES: Final = 1514
TICKS_PER_S: Final = 10**9 // 64
_KIND, _OPTIONS, _PARAMETERS, _RATE64, _CEIL64 = 1, 2, 1, 6, 7
_ETHERNET, _MAX_U32 = 1, 0xFFFF_FFFF
_MESSAGE, _RATE, _REST = struct.Struct("=BxxxiIII"), struct.Struct("=BBHhHI"), struct.Struct("=5I")


class HtbClass(NamedTuple):
    """``parent`` is 0 below the root. In the words of tc, a leaf has ``qdisc``, and that has ``inner_qdisc``."""

    parent: int
    rate_bps: int
    ceil_bps: int
    burst_bytes: int
    overhead_bytes: int = 0
    prio: int = 0
    qdisc: str = ""
    inner_qdisc: str = ""

    @property
    def qdiscs(self) -> tuple[str, str]:
        """What only tc can change."""
        return self.qdisc, self.inner_qdisc


def pack_class(interface_number: int, number: int, wanted: HtbClass) -> bytes:
    """Return the request. It leaves the class's qdisc and the packets in it alone."""
    rates = [max(1, bps // 8) for bps in (wanted.rate_bps, wanted.ceil_bps)]
    specs = b"".join(
        _RATE.pack(0, _ETHERNET, wanted.overhead_bytes, -1, 0, min(each, _MAX_U32)) for each in rates
    )
    buffers = (min(_MAX_U32, wanted.burst_bytes * TICKS_PER_S // each) for each in rates)
    options = pack_attribute(_PARAMETERS, specs + _REST.pack(*buffers, QUANTUM_BYTES, 0, wanted.prio))
    for kind, each in zip((_RATE64, _CEIL64), rates, strict=True):
        options += pack_attribute(kind, struct.pack("=Q", each))
    header = _MESSAGE.pack(0, interface_number, MAJOR + number, MAJOR + wanted.parent, 0)
    payload = header + pack_attribute(_KIND, b"htb\0") + pack_attribute(_OPTIONS, options)
    return pack_message(RTM_NEWTCLASS, NLM_ACK | NLM_CREATE, payload)
