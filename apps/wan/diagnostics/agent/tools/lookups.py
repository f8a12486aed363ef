"""Traceroute and DNS lookup, through one uplink or by the gateway's own routes. Both block."""

import contextlib
import errno
import select
import socket
import struct
import time
from collections.abc import Sequence
from typing import Final, NamedTuple

from apps.wan.formats.tools import LOOKUP_WITHIN_S
from apps.wan.shared.engine.addresses import version_of
from nfvportal.datapath.linux.dns import DNS_PORT, RESPONSE_CODES, address_query, answered_addresses
from nfvportal.datapath.linux.netlink import family_of

MAX_HOPS, PROBES_PER_HOP, MAX_SILENT_HOPS, FIRST_PORT = 30, 3, 5, 33_434
TIMEOUT_S, DNS_TIMEOUT_S = 1.0, 2.0
MAX_ADDRESSES: Final = 16
# IP version -> level, and the options for the error queue and the hop limit; see ip(7) and ipv6(7).
_OPTIONS: Final = {
    4: (socket.IPPROTO_IP, 11, socket.IP_TTL),
    6: (socket.IPPROTO_IPV6, 25, socket.IPV6_UNICAST_HOPS),
}
# The start of struct sock_extended_err: errno, origin and ICMP type. The sender's socket address follows it.
_ERROR: Final = struct.Struct("=IBB10x")
_TIME_EXCEEDED: Final = {(2, 11), (3, 3)}  # origin and type, in ICMP and ICMPv6


class Exit(NamedTuple):
    """How packets leave: by an interface with its provider's mark, and from an address. Each may be empty."""

    interface: str = ""
    mark: int = 0
    source: str = ""

    def connect(self, address: str, port: int) -> socket.socket:
        """Return a connected UDP socket."""
        with contextlib.ExitStack() as stack:
            opened = stack.enter_context(socket.socket(family_of(address), socket.SOCK_DGRAM))
            opened.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, self.interface.encode())
            opened.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, self.mark)
            opened.bind((self.source, 0))
            opened.connect((address, port))
            stack.pop_all()
        return opened


def traceroute(address: str, by: Exit) -> dict[str, object]:
    """Return the hops to an address, each with the RTT of the probes that got a response."""
    hops, until_s, outcome, silent_count = [], time.monotonic() + LOOKUP_WITHIN_S - 2 * TIMEOUT_S, "", 0
    for ttl in range(1, MAX_HOPS + 1):
        responses = _probe(address, by, ttl)
        sender = responses[0][0] if responses else ""
        hops.append(
            {"hop": ttl, "address": sender, "rtts_ms": [round(rtt_ms, 2) for _, rtt_ms, _ in responses]}
        )
        outcome = next((end for _, _, end in responses if end), "")
        silent_count = 0 if responses else silent_count + 1
        if outcome or silent_count == MAX_SILENT_HOPS or time.monotonic() > until_s:
            break
    return {"address": address, "hops": hops, "outcome": outcome or "no response"}


def _probe(address: str, by: Exit, ttl: int) -> list[tuple[str, float, str]]:
    """Return sender, RTT in ms, and how the path ends there, if it does."""
    level, receive_errors, hop_limit = _OPTIONS[version_of(address)]
    responses, until_s = [], time.monotonic() + TIMEOUT_S
    for number in range(PROBES_PER_HOP):
        with by.connect(address, FIRST_PORT + PROBES_PER_HOP * ttl + number) as opened:
            opened.setsockopt(level, receive_errors, 1)
            opened.setsockopt(level, hop_limit, ttl)
            waiting, sent_s = select.poll(), time.monotonic()
            waiting.register(opened, select.POLLERR)
            opened.send(bytes(32))
            if not waiting.poll(1000 * max(until_s - sent_s, TIMEOUT_S / 4)):
                continue
            rtt_ms = 1000 * (time.monotonic() - sent_s)
            details = opened.recvmsg(1, 512, socket.MSG_ERRQUEUE | socket.MSG_DONTWAIT)[1][0][2]
            code, origin, kind = _ERROR.unpack_from(details)
            sender = details[_ERROR.size :]
            packed = sender[4:8] if opened.family == socket.AF_INET else sender[8:24]
            outcome = "reached" if code == errno.ECONNREFUSED else "unreachable"
            end = "" if (origin, kind) in _TIME_EXCEEDED else outcome
            responses.append((socket.inet_ntop(opened.family, packed), rtt_ms, end))
    return responses


def dns_lookup(name: str, servers: Sequence[str], by: Exit) -> dict[str, object]:
    """Return what each name server responds to queries for a name's IPv4 and IPv6 addresses."""
    return {"servers": [_ask(name, server, by) for server in servers]}


def _ask(name: str, server: str, by: Exit) -> dict[str, object]:
    status, rtt_ms, addresses = "no response", None, []
    with contextlib.suppress(OSError), by.connect(server, DNS_PORT) as opened:
        opened.settimeout(DNS_TIMEOUT_S)
        for query in (address_query(name, 4), address_query(name, 6)):
            sent_s = time.monotonic()
            opened.send(query)
            if len(response := opened.recv(4096)) < 12 or response[:2] != query[:2]:
                break
            if rtt_ms is None:
                rtt_ms, code = round(1000 * (time.monotonic() - sent_s), 2), response[3] & 0xF
                status = RESPONSE_CODES.get(code, f"error {code}")
            with contextlib.suppress(ValueError):
                addresses += answered_addresses(query, response)
    return {"server": server, "status": status, "rtt_ms": rtt_ms, "addresses": addresses[:MAX_ADDRESSES]}
