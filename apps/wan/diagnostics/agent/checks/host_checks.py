"""Troubleshooting checks that send packets: ping and DNS. They need no programs on the gateway."""

import contextlib
import os
import socket
import struct
import time
from collections.abc import Iterator, Sequence
from ipaddress import ip_address
from pathlib import Path
from typing import Final

from apps.wan.diagnostics.engine.diagnosis import Result
from apps.wan.formats.lan_spec import LanSpec
from apps.wan.formats.pair_spec import PairSpec
from apps.wan.shared.agent.echo import HEADER_BYTES, IP_MTU_DISCOVER, IP_PMTUDISC_PROBE
from apps.wan.shared.agent.sources import lan_source
from apps.wan.shared.engine.addresses import version_of
from apps.wan.zones.engine.rules import TRUSTED
from nfvportal.datapath.linux.icmp import echo_request
from nfvportal.datapath.linux.netlink import family_of
from nfvportal.datapath.linux.uplinks import interface_addresses

RESOLV_CONF = Path("/etc/resolv.conf")
MAX_RESOLVERS: Final = 3  # the C library ignores the rest
SERVFAIL: Final = 2
PING_COUNT: Final = 3
TIMEOUT_S = 1.0
# IP version -> protocol, and the types of echo request and reply.
ICMP: Final = {4: (socket.IPPROTO_ICMP, 8, 0), 6: (socket.IPPROTO_ICMPV6, 128, 129)}
# A recursive query for the root's name servers, without its ID. Every resolver can answer it.
ROOT_QUERY: Final = struct.pack("!5HxHH", 0x0100, 1, 0, 0, 0, 2, 1)


def ping(address: str, *, source: str = "", interface: str = "", size_bytes: int = 84) -> list[float]:
    """Send ``PING_COUNT`` echo requests and return the RTT in ms of each that got a reply.

    Args:
        size_bytes: of an IPv4 packet, which is never fragmented; rounded down to an even number.

    Raises:
        OSError: there is no route.
    """
    version, rtts_ms = version_of(address), []
    protocol, request, reply = ICMP[version]
    with socket.socket(family_of(address), socket.SOCK_RAW, protocol) as opened:
        opened.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, interface.encode())
        if version == 4:
            opened.setsockopt(socket.IPPROTO_IP, IP_MTU_DISCOVER, IP_PMTUDISC_PROBE)
        if source:
            opened.bind((source, 0))
        opened.connect((address, 0))
        for _ in range(PING_COUNT):
            body, sent_s = os.urandom((size_bytes - HEADER_BYTES) & ~1), time.monotonic()
            with contextlib.suppress(OSError):  # a timeout or an ICMP error: no reply
                opened.send(echo_request(body, request))
                while (left_s := sent_s + TIMEOUT_S - time.monotonic()) > 0:
                    opened.settimeout(left_s)
                    message = opened.recv(65_535)[-len(body) - 4 :]
                    if message[4:] == body and message[0] == reply:
                        rtts_ms.append(1000 * (time.monotonic() - sent_s))
                        break
    return rtts_ms


def check_ping(pair: PairSpec | None, host: str, lan_prefixes: Sequence[str]) -> Iterator[Result]:
    """Ping the operator's host; from the gateway's LAN address if the host is at the other site."""
    if not host:
        return
    try:
        address = str(socket.getaddrinfo(host, None, type=socket.SOCK_DGRAM)[0][4][0])
    except socket.gaierror as error:
        fix = "Check the spelling, and the DNS results."
        yield Result("ping", "failed", f"{host} cannot be resolved: {error.strerror}.", fix)
        return
    source = lan_source(pair, address, lan_prefixes) if pair else ""
    target = host if host == address else f"{host} ({address})"
    try:
        rtts_ms = ping(address, source=source)
    except OSError:
        fix = "Check the gateway's uplinks and routes" + (
            ", and the site pair's remote prefixes." if pair else "."
        )
        yield Result("ping", "failed", f"The gateway has no route to {target}.", fix)
        return
    message = f"{target} replied to {len(rtts_ms)} of {PING_COUNT} pings{f' from {source}' if source else ''}"
    if not rtts_ms:
        fix = "Check that the host is running, allows ICMP echo, and has a route back through its site's gateway."
        yield Result("ping", "failed", f"{message}.", fix)
        return
    fix = "" if len(rtts_ms) == PING_COUNT else "Check the links for packet loss."
    yield Result("ping", "warning" if fix else "ok", f"{message}, RTT {min(rtts_ms):.1f} ms.", fix)


def check_dns(
    pair: PairSpec | None, lan_prefixes: Sequence[str], cut_off: Sequence[str] = ()
) -> Iterator[Result]:
    """Query the gateway's own name servers, and those that it announces by DHCP.

    Args:
        cut_off: the uplinks whose providers are down.
    """
    lines = RESOLV_CONF.read_text(errors="replace").splitlines() if RESOLV_CONF.exists() else []
    own = [words[1] for words in map(str.split, lines) if len(words) > 1 and words[0] == "nameserver"]
    if not own:
        yield Result("dns", "warning", "The gateway has no name server.", f"Add one to {RESOLV_CONF}.")
    servers = [(server, "", str(RESOLV_CONF)) for server in own[:MAX_RESOLVERS]]
    if pair:
        servers += [
            (each, lan_source(pair, each, lan_prefixes), "the DHCP name servers")
            for each in pair.name_servers
        ]
    for server, source, origin in servers:
        code = _response_code(server, source)
        if code == 0:
            yield Result("dns", "ok", f"Name server {server} responds.")
        elif code in (None, SERVFAIL) and not source and (uplink := _uplink_to(server, cut_off)):
            yield Result(
                "dns",
                "skipped",
                f"Name server {server} cannot be checked while the provider of {uplink} is down.",
            )
        elif code is None:
            fix = f"Check that it is reachable on UDP port 53, or replace it in {origin}."
            yield Result("dns", "failed", f"Name server {server} does not respond.", fix)
        else:
            name = {SERVFAIL: "SERVFAIL", 3: "NXDOMAIN", 5: "REFUSED"}.get(code, f"error {code}")
            fix = f"Check its upstream servers and access list, or replace it in {origin}."
            yield Result("dns", "warning", f"Name server {server} returns {name} for the DNS root.", fix)


def check_resolver(lan: LanSpec) -> Iterator[Result]:
    """Query the resolver that the hosts use. Unlike the system's name servers, it follows the working provider."""
    trusted = [each for each in lan.networks if each.zone == TRUSTED and lan.has_resolver]
    for address in (each.address.partition("/")[0] for each in trusted[:1]):
        if _response_code(address, "") == 0:
            yield Result("dns", "ok", f"The hosts' resolver at {address} resolves public names.")
        else:
            fix = "Check Internet access on the WAN tab, and the name servers on the LAN tab."
            yield Result("dns", "warning", f"The hosts' resolver at {address} resolves no public names.", fix)


def _uplink_to(server: str, uplinks: Sequence[str]) -> str:
    """Return the one of ``uplinks`` that a name server depends on, if any. A local resolver may depend on each."""
    with (
        contextlib.suppress(OSError, ValueError),
        socket.socket(family_of(server), socket.SOCK_DGRAM) as opened,
    ):
        opened.connect((server, 53))
        source, held = opened.getsockname()[0], interface_addresses()
        for name in uplinks:
            if ip_address(server).is_loopback or any(
                each.startswith(f"{source}/") for each in held.get(name, ())
            ):
                return name
    return ""


def _response_code(server: str, source: str) -> int | None:
    query = os.urandom(2) + ROOT_QUERY
    for _ in range(2):
        with (
            contextlib.suppress(OSError, ValueError),
            socket.socket(family_of(server), socket.SOCK_DGRAM) as opened,
        ):
            opened.settimeout(TIMEOUT_S)
            opened.bind((source, 0))
            opened.connect(socket.getaddrinfo(server, 53, flags=socket.AI_NUMERICHOST)[0][4])
            opened.send(query)
            response = opened.recv(1500)
            if len(response) >= 12 and response[:2] == query[:2]:
                return response[3] & 0xF
    return None
