"""What lies around an IP packet behind the link layer: tags, labels, PPP, and tunnels such as GRE, VXLAN and GTP-U.

A layer is named by the EtherType of what it holds; ``ip_behind`` goes on from there to the IP packet. Where there is
none, what comes first in an answer is ``~`` the index in ``counts`` that says why.

Source: RFC 3032 (MPLS), 2784 and 2890 (GRE), 7348 (VXLAN), 8926 (Geneve); 3GPP TS 29.281 section 5 (GTP-U).
"""

from typing import Final

from apps.mptcp.engine.packets import counts as why
from apps.mptcp.engine.packets.octets import Octets, u8, u16
from nfvportal.datapath.plane.jit.kernels import inlined

# EtherTypes, and one of our own for IP of either version.
TYPE_IPV4, TYPE_IPV6, TYPE_FRAME, TYPE_PPP, TYPE_PPPOE = 0x0800, 0x86DD, 0x6558, 0x880B, 0x8864
TYPE_MPLS, TYPE_MPLS_UPSTREAM, TYPE_ERSPAN, TYPE_ERSPAN_3, TYPE_IP = 0x8847, 0x8848, 0x88BE, 0x22EB, 1 << 16
# Numbers of IP protocols, and ports of UDP, that carry packets.
IPIP, UDP, IPV6_IN_IP, GRE, ESP = 4, 17, 41, 47, 50
PORT_VXLAN, PORT_VXLAN_LINUX, PORT_VXLAN_GPE, PORT_GENEVE, PORT_GTP, PORT_MPLS = (
    4789,
    8472,
    4790,
    6081,
    2152,
    6635,
)
LAYERS_MAX: Final = 16


@inlined
def ip_behind(b: Octets, kind: int, p: int, end: int) -> int:
    """Return where IP starts behind an EtherType, past tags, labels and frames in frames."""
    for _ in range(LAYERS_MAX):
        if kind in (TYPE_IPV4, TYPE_IPV6, TYPE_IP):
            return p
        if kind < 0:
            return kind
        size = 14 if kind == TYPE_FRAME else 5 if kind in (TYPE_MPLS, TYPE_MPLS_UPSTREAM) else 4
        if kind in (TYPE_PPPOE, TYPE_PPP):
            size = 0  # looks for itself
        if p + size > end:
            return ~why.CUT_HEADERS
        if kind == TYPE_FRAME:
            kind = u16(b, p + 12)
            p += 14
        elif kind == 0x8100 or kind == 0x88A8 or kind == 0x9100 or kind == 0x9200:
            kind = u16(b, p + 2)
            p += 4
        elif kind == TYPE_PPPOE:
            kind = TYPE_PPP
            p += 6
        elif kind == TYPE_PPP:
            kind, p = type_in_ppp(b, p, end)
        elif kind in (TYPE_MPLS, TYPE_MPLS_UPSTREAM):
            is_last = u8(b, p + 2) & 1
            p += 4
            if is_last:  # what follows is not named: IP tells by its version, a control word by a 0
                first = u8(b, p) >> 4
                kind = TYPE_IP if first == 4 or first == 6 else TYPE_FRAME
                p += 4 if first == 0 else 0
        elif kind == TYPE_ERSPAN:
            kind = TYPE_FRAME
            p += 8
        elif kind == TYPE_ERSPAN_3:
            kind = TYPE_FRAME
            p += 20 if p + 12 <= end and u8(b, p + 11) & 1 else 12
        else:
            return ~why.NOT_IP
    return ~why.BAD_LINK


@inlined
def type_in_ppp(b: Octets, p: int, end: int) -> tuple[int, int]:
    """Return what a PPP frame holds, with or without address, control and long protocol."""
    if p + 2 <= end and u16(b, p) == 0xFF03:
        p += 2
    if p + 2 > end:
        return ~why.CUT_HEADERS, 0
    protocol = u8(b, p)
    if protocol & 1 == 0:
        protocol = u16(b, p)
        p += 1
    if protocol == 0x21 or protocol == 0x57:
        return TYPE_IP, p + 1
    if protocol == 0x281 or protocol == 0x283:
        return TYPE_MPLS, p + 1
    return ~why.NOT_IP, 0


@inlined
def is_tunnel(protocol: int) -> bool:
    """Return whether an IP protocol may carry further IP packets."""
    return protocol in (UDP, GRE, IPIP, IPV6_IN_IP)


@inlined
def type_in_tunnel(b: Octets, protocol: int, p: int, end: int) -> tuple[int, int]:
    """Return the EtherType of what a tunnel holds, and where that starts."""
    if protocol in (IPIP, IPV6_IN_IP):
        return TYPE_IP, p
    if p + (4 if protocol == GRE else 16) > end:
        return ~(why.CUT_HEADERS if protocol == GRE else why.NOT_TCP), 0
    if protocol == GRE:
        flags, kind = u16(b, p), u16(b, p + 2)
        if flags & 7 == 1:  # as PPTP has it: key, sequence number, acknowledgement
            return kind, p + 8 + (flags >> 12 & 1) * 4 + (flags >> 7 & 1) * 4
        has_sequence = flags >> 12 & 1
        if kind == TYPE_ERSPAN and not has_sequence:  # its first version has no header
            kind = TYPE_FRAME
        has_checksum = 1 if flags & 0xC000 else 0
        return kind, p + 4 + (has_checksum + (flags >> 13 & 1) + has_sequence) * 4
    port, inner = u16(b, p + 2), p + 8
    if port in (PORT_VXLAN, PORT_VXLAN_LINUX):
        return TYPE_FRAME, inner + 8
    if port == PORT_VXLAN_GPE:
        return (TYPE_FRAME if u8(b, inner + 3) == 3 else TYPE_IP), inner + 8
    if port == PORT_GENEVE:
        return u16(b, inner + 2), inner + 8 + (u8(b, inner) & 63) * 4
    if port == PORT_MPLS:
        return TYPE_MPLS, inner
    if port == PORT_GTP and u8(b, inner) >> 4 == 3 and u8(b, inner + 1) == 255:  # version 1, a user's packet
        return ip_in_gtp(b, inner, end)
    return ~why.NOT_TCP, 0


@inlined
def ip_in_gtp(b: Octets, p: int, end: int) -> tuple[int, int]:
    """Return where a user's packet starts, behind the optional fields and extension headers of GTP-U."""
    flags = u8(b, p) & 7
    p += 8
    if flags == 0:
        return TYPE_IP, p
    p += 4
    for _ in range(LAYERS_MAX):
        if p > end:
            break
        if flags & 4 == 0 or u8(b, p - 1) == 0:  # the type of the next extension ends each
            return TYPE_IP, p
        if p == end or u8(b, p) == 0:
            break
        p += u8(b, p) * 4
    return ~why.CUT_HEADERS, 0
