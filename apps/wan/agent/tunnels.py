"""Tunnels of links: one interface per link, whose ends have private addresses.

The headquarters listens at one address, on a port of the link's own, and learns from what arrives where the branch is:
behind NAT, and now and then elsewhere. The branch keeps each tunnel on its own link: its packets carry a mark, for
which a table knows the way by the link's interface and no other. Else two tunnels would fail with one provider.

Where the kernel has no WireGuard, ``wireguard-go`` does its work. The private key is made here and never leaves the
device. That is for the Internet; VXLAN is for providers that one trusts, where both ends have fixed addresses.
"""

import json
import logging
import os
import re
import socket
import time
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from apps.wan.agent.commands import run_command, secret_write
from apps.wan.agent.daemons import start_outside
from apps.wan.agent.gateway_spec import GatewayLink, Tunnel
from apps.wan.agent.kernel_routes import IPV6, LEAST_MTU_6
from apps.wan.agent.nft_tables import FAMILIES, tables_replace
from apps.wan.engine.addresses import version_of
from nfvportal.agent.probe_socket import interface_mtu_bytes
from nfvportal.lib.errors import InvalidInputError

logger = logging.getLogger(__name__)
PROTOCOL: Final = "201"
# A tunnel's mark and table have the number MARK_BASE + its port; rules come before those of the site pairs.
MARK_BASE: Final = 0x4E450000
RULE_PRIORITY: Final = "9000"
OUR_NAME: Final = re.compile(r"(?:wg|vx)([0-9]{5})[ab]")
# What WireGuard adds to a packet, over IPv6; VXLAN adds less.
OVERHEAD_BYTES: Final = 80
# Of IP and TCP, by version.
HEADER_BYTES: Final = {4: 40, 6: 60}
KEEPALIVE_S: Final = "25"
# Two ends that hear each other shake hands every two minutes.
FRESH_S: Final = 180.0
PACKAGES: Final = "wireguard-tools, nftables, and wireguard-go where the kernel has no WireGuard"
# Threads of wireguard-go that may run at once, also on fewer processors. One that waits for its socket keeps its turn
# for up to 20 ms, and a full tunnel has such a reader and such a writer. With no turn left, its link seems to fail.
LEAST_THREADS: Final = 4
FILTER: Final = "nfvportal_wan_mss"
RTMGRP_IPV4_IFADDR, RTMGRP_IPV6_IFADDR = 0x10, 0x100


@dataclass(frozen=True, slots=True)
class TunnelFacts:
    """A tunnel as this end sees it. ``endpoint`` and ``handshake_at_s`` are empty and 0 until the peer was heard."""

    link: str
    public_key: str
    is_up: bool
    endpoint: str
    handshake_at_s: float


class Tunnels:
    """Keeps the tunnels of a gateway. Its calls wait for commands: none is for the probing thread."""

    def __init__(self) -> None:
        self._key_path: Path | None = None
        self._public_key = ""
        self._made: dict[str, tuple[Tunnel, str, str]] = {}
        self._clamped: tuple[list[str], int] = ([], 0)
        self.facts: tuple[TunnelFacts, ...] = ()

    def follow(self, links: Collection[GatewayLink], key_path: Path) -> None:
        """Make the tunnels of these links, and no others.

        Args:
            links: all of the site pairs that have a tunnel: TCP on the others must fit into it when it moves there.
            key_path: of their private key, which is made when there is none.

        Raises:
            InvalidInputError: the device lacks a program; says which.
            OSError: a command failed.
        """
        wanted = {link.interface: (link, link.tunnel) for link in links if link.tunnel}
        names = {name for _, name in socket.if_nameindex()}
        for name in names:
            if OUR_NAME.fullmatch(name) and name not in wanted:
                self._remove(name)
        self._made = {name: made for name, made in self._made.items() if name in wanted and name in names}
        encrypted = [link for link, tunnel in wanted.values() if not tunnel.source]
        if encrypted and key_path != self._key_path:
            self._public_key, self._key_path, self._made = _public_key(key_path), key_path, {}
        for name, (link, tunnel) in wanted.items():
            made = tunnel, _way(tunnel), link.peer6
            if self._made.get(name) != made and tunnel.underlay in names:
                try:
                    self._make(link, tunnel, made[1], is_there=name in names)
                    self._made[name] = made
                except OSError as error:
                    logger.warning("%s has no tunnel: %s", link.name, error)
        self._clamp(sorted({link.interface for link in links}))
        self.facts = self._look(encrypted)

    def renew(self, links: Collection[GatewayLink]) -> None:
        """Have a branch shake hands anew at the next ``follow``.

        The headquarters' other gateway knows neither the session nor where the branch is. WireGuard itself would wait
        for 15 s.
        """
        for link in links:
            tunnel = link.tunnel
            if tunnel and tunnel.endpoint and tunnel.peer_key and self._made.pop(link.interface, None):
                _run("wg", "set", link.interface, "peer", tunnel.peer_key, "remove")

    def _make(self, link: GatewayLink, tunnel: Tunnel, way: str, *, is_there: bool) -> None:
        """Make the interface of a tunnel, or set it right."""
        if tunnel.source:
            _create_vxlan(link.interface, tunnel, is_there=is_there)
        elif not is_there:
            _create(link.interface)
        _run("ip", "address", "replace", f"{link.local}/31", "dev", link.interface)
        mtu = _mtu(tunnel.underlay) - OVERHEAD_BYTES
        _run(
            "ip",
            "link",
            "set",
            link.interface,
            "mtu",
            str(max(mtu, LEAST_MTU_6) if link.peer6 else mtu),
            "up",
        )
        if link.peer6:
            _run("ip", "address", "replace", f"fe80::{link.local}/64", "dev", link.interface, "nodad")
        if not tunnel.source:
            self._set_up(link, tunnel, way)

    def _set_up(self, link: GatewayLink, tunnel: Tunnel, way: str) -> None:
        """Tell a tunnel its keys, its place and its way. What is said of the peer anew also frees it of old ways."""
        mark = str(MARK_BASE + tunnel.port)
        place = ("fwmark", mark) if tunnel.endpoint else ("listen-port", str(tunnel.port))
        _run("wg", "set", link.interface, "private-key", str(self._key_path), *place)
        # WireGuard would follow what still comes from the headquarters' address of before.
        has_moved = self._made.get(link.interface, (tunnel,))[0].endpoint != tunnel.endpoint
        for key in _run("wg", "show", link.interface, "peers").split():
            if key != tunnel.peer_key or has_moved:
                _run("wg", "set", link.interface, "peer", key, "remove")
        if tunnel.endpoint:
            version, table = f"-{version_of(tunnel.endpoint)}", ("table", mark, "proto", PROTOCOL)
            _run("ip", version, "route", "replace", "unreachable", "default", "metric", "4278198272", *table)
            if way:
                _run("ip", "route", "replace", tunnel.endpoint, *way.split(), *table)
            if not _has_rule(version, mark):
                rule = ("fwmark", mark, "lookup", mark, "priority", RULE_PRIORITY, "protocol", PROTOCOL)
                _run("ip", version, "rule", "add", *rule)
        if tunnel.peer_key:
            host = f"[{tunnel.endpoint}]" if version_of(tunnel.endpoint) == 6 else tunnel.endpoint
            there = ("endpoint", f"{host}:{tunnel.port}", "persistent-keepalive", KEEPALIVE_S)
            peer = ("peer", tunnel.peer_key, "allowed-ips", "0.0.0.0/0,::/0")
            _run("wg", "set", link.interface, *peer, *(there if tunnel.endpoint else ()))
        logger.info("%s: tunnel %s set up %s", link.name, link.interface, way)

    def _remove(self, name: str) -> None:
        found = OUR_NAME.fullmatch(name)
        assert found is not None
        mark = str(MARK_BASE + int(found[1]))
        _run("ip", "link", "delete", name)
        for version in ("-4", "-6") if IPV6.exists() else ("-4",):
            if _has_rule(version, mark):
                _run("ip", version, "rule", "delete", "fwmark", mark)
                _run("ip", version, "route", "flush", "table", mark)

    def _clamp(self, interfaces: Sequence[str]) -> None:
        """Have TCP of the sites send no larger segments than fit into every tunnel, whatever link it rides on."""
        mtu = min(map(_mtu, self._made), default=0)
        if self._clamped == (interfaces, mtu):
            return
        tables = (
            f"table {family} {FILTER} {{\nchain {way}_sites {{\ntype filter hook forward priority mangle\n"
            f"{way} {{ {', '.join(interfaces)} }} tcp flags & (syn|rst) == syn "
            f"tcp option maxseg size set {mtu - HEADER_BYTES[version]}\n}}\n}}"
            for version, family in FAMILIES.items()
            for way in ("iifname", "oifname")
        )
        tables_replace(FILTER, "\n".join(tables) if mtu else "")
        self._clamped = list(interfaces), mtu

    def _look(self, links: Collection[GatewayLink]) -> tuple[TunnelFacts, ...]:
        """Return how all tunnels are."""
        if not links:
            return ()
        endpoints, handshakes = _shown("endpoints"), _shown("latest-handshakes")
        facts = []
        for link in links:
            shaken_at_s = float(handshakes.get(link.interface, 0))
            endpoint = endpoints.get(link.interface, "").replace("(none)", "")
            is_up = time.time() - shaken_at_s < FRESH_S
            facts.append(TunnelFacts(link.name, self._public_key, is_up, endpoint, shaken_at_s))
        return tuple(facts)


def address_watch() -> socket.socket:
    """Return a socket that can be read when an address of this device has come or gone."""
    kind = socket.SOCK_RAW | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC
    watch = socket.socket(socket.AF_NETLINK, kind, socket.NETLINK_ROUTE)
    watch.bind((0, RTMGRP_IPV4_IFADDR | RTMGRP_IPV6_IFADDR))
    return watch


def _create(name: str) -> None:
    """Make an interface, by the kernel if it can."""
    try:
        _run("ip", "link", "add", name, "type", "wireguard")
    except OSError:
        threads = max(LEAST_THREADS, len(os.sched_getaffinity(0)))
        try:
            start_outside(name, "env", f"GOMAXPROCS={threads}", "wireguard-go", name, packages=PACKAGES)
        except OSError as error:
            logger.warning("cannot create %s: %s", name, error)
            words = "need a kernel with WireGuard on this device, or wireguard-go and /dev/net/tun"
            raise InvalidInputError("links", words) from error


def _create_vxlan(name: str, tunnel: Tunnel, *, is_there: bool) -> None:
    """Make an interface, unless it is there with these ends, as its alias tells.

    Its hardware address follows from its name: that of a site's other gateway is the same.
    """
    ends = f"id {tunnel.port} local {tunnel.source} remote {tunnel.endpoint} dev {tunnel.underlay}"
    if is_there:
        if f"alias {ends}\n" in _run("ip", "link", "show", "dev", name):
            return
        _run("ip", "link", "delete", name)
    mac = f"02:4e:46:{tunnel.port.to_bytes(2).hex(':')}:0{name[-1]}"
    more = f"dstport {tunnel.port} tos inherit nolearning"
    _run(*f"ip link add {name} address {mac} type vxlan {ends} {more}".split())
    _run("ip", "link", "set", name, "alias", ends)


def _public_key(key_path: Path) -> str:
    if not key_path.exists():
        secret_write(key_path, _run("wg", "genkey"))
    return _run("wg", "pubkey", text=key_path.read_text()).strip()


def _has_rule(version: str, mark: str) -> bool:
    return bool(json.loads(_run("ip", version, "-json", "rule", "show", "fwmark", mark) or "[]"))


def _way(tunnel: Tunnel) -> str:
    """Return how packets get to the headquarters by the link's own interface now; empty: not at all."""
    if not tunnel.endpoint or tunnel.source:
        return ""
    try:
        found: list[dict[str, Any]] = json.loads(
            _run("ip", "-json", "route", "get", tunnel.endpoint, "oif", tunnel.underlay)
        )
    except OSError:
        return ""
    if "prefsrc" not in found[0]:
        return ""
    via = f"via {found[0]['gateway']} " if "gateway" in found[0] else ""
    return f"{via}dev {tunnel.underlay} src {found[0]['prefsrc']}"


def _mtu(interface: str) -> int:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as any_socket:
        return interface_mtu_bytes(any_socket, interface)


def _shown(what: str) -> Mapping[str, str]:
    """Return interface -> what ``wg`` shows of its one peer."""
    lines = _run("wg", "show", "all", what).splitlines()
    return {fields[0]: fields[2] for line in lines if len(fields := line.split("\t")) == 3}


def _run(*words: str, text: str = "") -> str:
    """Return what a command prints."""
    return run_command(*words, text=text, packages=PACKAGES)
