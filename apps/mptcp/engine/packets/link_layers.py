"""Link-layer header types of captures.

To add one: its number here and in ``SUPPORTED_LINKS``, its branch in ``type_in_frame``.

Source: the link-layer header types of libpcap.
"""

from typing import Final

from apps.mptcp.engine.packets import counts as why
from apps.mptcp.engine.packets.octets import Octets, u8, u16, u32
from apps.mptcp.engine.packets.tunnels import LAYERS_MAX, TYPE_FRAME, TYPE_IP, TYPE_MPLS, TYPE_PPP
from nfvportal.datapath.plane.jit.kernels import inlined

ETHERNET, PPP, PPP_SERIAL, PPP_ETHER, PPP_DIRECTION, SLL, SLL2 = 1, 9, 50, 51, 204, 113, 276
NULL, LOOP, RAW_DLT, RAW_DLT_BSD, RAW, IPV4, IPV6, MPLS, NFLOG = 0, 108, 12, 14, 101, 228, 229, 219, 239
SUPPORTED_LINKS: Final = frozenset(
    {
        ETHERNET, PPP, PPP_SERIAL, PPP_ETHER, PPP_DIRECTION, SLL, SLL2, NULL, LOOP, RAW_DLT, RAW_DLT_BSD, RAW, IPV4,
        IPV6, MPLS, NFLOG,
    }
)  # fmt: skip
_NFLOG_PAYLOAD: Final = 9


@inlined
def type_in_frame(b: Octets, p: int, end: int, link: int) -> tuple[int, int]:
    """Return the EtherType of what a frame of a link-layer header type holds, and where that starts."""
    if link == ETHERNET:
        return TYPE_FRAME, p
    if link in (SLL, SLL2):
        header = 16 if link == SLL else 20
        if p + header > end:
            return ~why.CUT_HEADERS, 0
        return (u16(b, p + 14) if link == SLL else u16(b, p)), p + header
    if link in (RAW, RAW_DLT, RAW_DLT_BSD, IPV4, IPV6):
        return TYPE_IP, p
    if link in (PPP, PPP_SERIAL):
        return TYPE_PPP, p
    if link == PPP_DIRECTION:
        return TYPE_PPP, p + 1
    if link == PPP_ETHER:
        return TYPE_PPP, p + 6
    if link in (NULL, LOOP):
        return type_in_loopback(b, p, end)
    if link == MPLS:
        return TYPE_MPLS, p
    if link == NFLOG:
        return type_in_nflog(b, p, end)
    return ~why.LINK_UNKNOWN, 0


@inlined
def type_in_loopback(b: Octets, p: int, end: int) -> tuple[int, int]:
    """Return what follows an address family of four bytes, in either byte order."""
    if p + 4 > end:
        return ~why.CUT_HEADERS, 0
    family = u32(b, p)
    if family > 0xFFFF:
        family = u8(b, p) | u8(b, p + 1) << 8 | u16(b, p + 2) << 16
    # AF_INET6 is 10 on Linux, 24, 28 and 30 on the BSDs and macOS.
    if family == 2 or family == 10 or family == 24 or family == 28 or family == 30:
        return TYPE_IP, p + 4
    return ~why.NOT_IP, 0


@inlined
def type_in_nflog(b: Octets, p: int, end: int) -> tuple[int, int]:
    """Return the packet among the attributes of Linux' NFLOG; their lengths are in the recording host's byte order."""
    p += 4
    for _ in range(2 * LAYERS_MAX):
        if p + 4 > end:
            break
        size, attribute = u8(b, p) | u8(b, p + 1) << 8, u8(b, p + 2) | u8(b, p + 3) << 8
        if attribute > 0xFF:
            size, attribute = u16(b, p), u16(b, p + 2)
        if attribute == _NFLOG_PAYLOAD:
            return TYPE_IP, p + 4
        p += max(4, (size + 3) & ~3)
    return ~why.CUT_HEADERS, 0
