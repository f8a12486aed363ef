"""From a captured frame to a row: IP and TCP, also inside tunnels; options are read in ``mptcp_options``.

Every read is within the captured bytes; what is cut off or broken is counted in ``counts``, see ``counts.py``, and
never raises. Every loop moves on by at least one byte, or has a fixed number of turns.

Source: RFC 8200 section 4 (extension headers).
"""

from typing import Any, Final

import numpy as np

from apps.mptcp.engine.packets import counts as why
from apps.mptcp.engine.packets.link_layers import ETHERNET, type_in_frame
from apps.mptcp.engine.packets.mptcp_options import KEPT, MPTCP, Counts, Row, read_dss, read_options
from apps.mptcp.engine.packets.octets import Octets, u8, u16, u32, u64
from apps.mptcp.engine.packets.records import IPV4_MAPPED, TcpFlag
from apps.mptcp.engine.packets.tunnels import ESP, ip_behind, is_tunnel, type_in_tunnel
from nfvportal.datapath.plane.jit.kernels import compiled, inlined

# Columns of a frame that is to be read.
START, CAPTURED, SIZE, LINK, TIME = range(5)
FRAME_FIELDS: Final = 5

_OPENS_OR_ENDS = int(TcpFlag.SYN | TcpFlag.FIN | TcpFlag.RST)
TUNNELS_MAX: Final = 4
EXTENSIONS_MAX: Final = 8


@inlined
def payload_of_ipv4(b: Octets, ip: int, end: int, wire_end: int) -> tuple[int, int, int]:
    """Return the protocol in an IP packet, where it starts and where the packet ends; see ``tunnels``."""
    if ip + 20 > end:
        return ~why.CUT_HEADERS, 0, 0
    header = (u8(b, ip) & 15) * 4
    total = u16(b, ip + 2)
    if total == 0:  # captured before the device cut it to segments
        total = wire_end - ip
    if header < 20 or total < header:
        return ~why.BAD_IPV4, 0, 0
    protocol = u8(b, ip + 9)
    if protocol != 6 and not is_tunnel(protocol):
        return ~(why.ENCRYPTED if protocol == ESP else why.NOT_TCP), 0, 0
    if u16(b, ip + 6) & 0x1FFF:
        return ~why.LATER_FRAGMENT, 0, 0
    return protocol, ip + header, ip + total


@inlined
def payload_of_ipv6(b: Octets, ip: int, end: int, wire_end: int) -> tuple[int, int, int]:
    """Return the protocol behind the extension headers, where it starts and where the packet ends; as for IPv4."""
    if ip + 40 > end:
        return ~why.CUT_HEADERS, 0, 0
    size = u16(b, ip + 4)
    packet_end = wire_end if size == 0 else ip + 40 + size
    following = u8(b, ip + 6)
    p = ip + 40
    for _ in range(EXTENSIONS_MAX):
        if following == 6 or is_tunnel(following):
            return following, p, packet_end
        is_fragment = following == 44
        is_skipped = following == 0 or following == 43 or following == 60
        if not (is_fragment or is_skipped or following == 51 or following == 135 or following == 139):
            return ~(why.ENCRYPTED if following == ESP else why.NOT_TCP), 0, 0
        if p + 8 > packet_end:
            return ~why.BAD_IPV6, 0, 0
        if p + 8 > end:
            return ~why.CUT_HEADERS, 0, 0
        if is_fragment and u16(b, p + 2) & 0xFFF8:
            return ~why.LATER_FRAGMENT, 0, 0
        units = u8(b, p + 1)
        is_authentication = following == 51
        following = u8(b, p)
        if is_fragment:
            p += 8
        elif is_authentication:
            p += (units + 2) * 4
        else:
            p += (units + 1) * 8
    return ~why.BAD_IPV6, 0, 0


@inlined
def find_tcp(b: Octets, start: int, end: int, wire_end: int, link: int) -> tuple[int, int, int]:
    """Return where the innermost IP packet, its TCP header and its end are; see ``tunnels``."""
    kind, p = type_in_frame(b, start, end, link)
    for _ in range(TUNNELS_MAX + 1):
        ip = ip_behind(b, kind, p, end)
        if ip < 0:
            return ip, 0, 0
        if ip >= end:
            return ~why.CUT_HEADERS, 0, 0
        version = u8(b, ip) >> 4
        if version == 4:
            protocol, p, packet_end = payload_of_ipv4(b, ip, end, wire_end)
        elif version == 6:
            protocol, p, packet_end = payload_of_ipv6(b, ip, end, wire_end)
        else:
            return ~why.NOT_IP, 0, 0
        if protocol < 0:
            return protocol, 0, 0
        if protocol == 6:
            return ip, p, packet_end
        kind, p = type_in_tunnel(b, protocol, p, end)
    return ~why.NOT_TCP, 0, 0


@inlined
def write_addresses(b: Octets, ip: int, row: Row) -> None:
    """Write both addresses of an IP header, IPv4 mapped into IPv6."""
    if u8(b, ip) >> 4 == 4:
        row.src_lo = IPV4_MAPPED | u32(b, ip + 12)
        row.dst_lo = IPV4_MAPPED | u32(b, ip + 16)
        return
    row.src_hi = u64(b, ip + 8)
    row.src_lo = u64(b, ip + 16)
    row.dst_hi = u64(b, ip + 24)
    row.dst_lo = u64(b, ip + 32)


@inlined
def write_tcp(b: Octets, tcp: int, row: Row) -> None:
    """Write ports, numbers and flags of a TCP header."""
    row.src_port = u16(b, tcp)
    row.dst_port = u16(b, tcp + 2)
    row.seq = u32(b, tcp + 4)
    row.ack = u32(b, tcp + 8)
    row.tcp_flags = u8(b, tcp + 13)


@inlined
def clear(row: Row) -> None:
    """Write zeros to a row, but for what every row has."""
    row.src_hi, row.dst_hi = 0, 0
    row.dsn, row.data_ack, row.ssn, row.map_bytes = 0, 0, 0, 0
    row.version, row.key, row.peer_key, row.token, row.nonce = 0, 0, 0, 0, 0
    row.address_id, row.added_hi, row.added_lo, row.added_port = 0, 0, 0, 0


@inlined
def read_usual(b: Octets, ip: int, end: int, row: Row) -> bool:
    """Read the packet that nearly all are, whole and without a fault; False: it is another.

    IPv4 and TCP whose options are a timestamp, a data sequence signal and padding. All that is read lies at a known
    distance from ``ip``, so the processor need not wait for one length before it reads the next: half the time.
    """
    if ip + 56 > end or u8(b, ip) != 0x45 or u8(b, ip + 9) != 6 or u16(b, ip + 6) & 0x1FFF:
        return False
    if u32(b, ip + 40) != 0x0101080A or u8(b, ip + 52) != 30 or u8(b, ip + 54) >> 4 != 2:
        return False
    total, header, size = u16(b, ip + 2), (u8(b, ip + 32) >> 4) * 4, u8(b, ip + 53)
    options_end = ip + 20 + header
    if options_end > end or total < 20 + header or size < 4:
        return False
    padding = header - 32 - size
    # Not branched: one packet has padding and the next has none.
    if not (padding == 0) | ((padding == 2) & (u16(b, options_end - 2) == 0x0101)):
        return False
    clear(row)
    has = read_dss(b, ip + 52, size, 0, row)
    if has < 0:
        return False
    row.src_lo = IPV4_MAPPED | u32(b, ip + 12)
    row.dst_lo = IPV4_MAPPED | u32(b, ip + 16)
    write_tcp(b, ip + 20, row)
    row.payload_bytes = total - 20 - header
    row.has = has
    return True


@compiled  # not inlined: what is rare would take registers from the loop over usual frames
def read_frame(b: Octets, start: int, captured: int, size: int, link: int, row: Row, counts: Counts) -> bool:
    """Read any frame into a row, all but its time and observer; False: it is no row of ours."""
    counts[why.FRAMES] += 1
    end = start + captured
    ip, tcp, packet_end = find_tcp(b, start, end, start + size, link)
    if ip < 0:
        counts[~ip] += 1
        return False
    end = min(end, packet_end)  # behind it: Ethernet's padding
    if tcp + 14 > end:
        counts[why.BAD_TCP if tcp + 20 > packet_end else why.CUT_HEADERS] += 1
        return False
    header = (u8(b, tcp + 12) >> 4) * 4
    if header < 20 or tcp + header > packet_end:
        counts[why.BAD_TCP] += 1
        return False
    counts[why.TCP_PACKETS] += 1
    flags = u8(b, tcp + 13)
    clear(row)
    has = read_options(b, tcp + 20, tcp + header, end, flags, row, counts)
    if has & MPTCP:
        counts[why.MPTCP_PACKETS] += 1
    elif not flags & _OPENS_OR_ENDS:
        return False
    write_addresses(b, ip, row)
    write_tcp(b, tcp, row)
    row.payload_bytes = packet_end - tcp - header
    row.has = has & KEPT
    return True


@inlined
def read_usual_frames(
    b: Octets, frames: Counts, first: int, observer: int, rows: Any, found: int, counts: Counts
) -> int:
    """Read frames from ``first`` on into rows from ``found`` on, as long as they are usual; return how many."""
    done = 0
    while first + done < frames.shape[0]:
        frame = frames[np.uint64(first + done)]
        row = rows[np.uint64(found + done)]
        start, end = frame[START], frame[START] + frame[CAPTURED]
        if frame[LINK] != ETHERNET or start + 14 > end or u16(b, start + 12) != 0x0800:
            break
        if not read_usual(b, start + 14, end, row):
            break
        row.at_us = frame[TIME]
        row.observer = observer
        done += 1
    counts[why.FRAMES] += done
    counts[why.TCP_PACKETS] += done
    counts[why.MPTCP_PACKETS] += done
    return done


@compiled
def note_times(frames: Counts, times_us: Counts) -> bool:
    """Widen (lowest, highest) by the times of some frames; return whether all are of one link type."""
    lowest, highest, is_one = times_us[0], times_us[1], True
    for k in range(len(frames)):
        at_us = frames[k, TIME]
        lowest, highest = min(lowest, at_us), max(highest, at_us)
        is_one = is_one and frames[k, LINK] == frames[0, LINK]
    times_us[0], times_us[1] = lowest, highest
    return is_one


@compiled
def read_frames(b: Octets, frames: Counts, observer: int, rows: Any, counts: Counts) -> int:
    """Read frames, int64[frames, FRAME_FIELDS], in order; return how many of ``rows``, one per frame, they fill."""
    i, found = 0, 0
    while i < frames.shape[0]:
        usual = read_usual_frames(b, frames, i, observer, rows, found, counts)
        i, found = i + usual, found + usual
        if i == frames.shape[0]:
            break
        frame, row = frames[np.uint64(i)], rows[np.uint64(found)]
        if read_frame(b, frame[START], frame[CAPTURED], frame[SIZE], frame[LINK], row, counts):
            row.at_us = frame[TIME]
            row.observer = observer
            found += 1
        i += 1
    return found
