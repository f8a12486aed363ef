"""Carries TCP of hosts without Multipath TCP over all links: what the kernel needs for it, and the process for it.

The kernel hands the first packet of a connection to the process (``tproxy``) when it would leave over a link of the
site pair and brings no Multipath TCP of its own. While nobody listens, that rule does not match and the packet is
forwarded as ever: a process that died costs the connections it carried, never new ones.

What is handed over passes the device's input chains instead of those for forwarded packets. Where a firewall filters
the latter, nothing is taken until it knows our mark: the proxy must be no way around it. Input chains may refuse what
others let through. So each first packet shuts its port out, and opens it again once it has passed all, see ``_filter``.
"""

import asyncio
import hashlib
import json
import logging
import re
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from ipaddress import collapse_addresses, ip_network
from pathlib import Path
from typing import Any, Final

from apps.wan.bonding.agent.proxy.process import READY_COUNT, End
from apps.wan.bonding.agent.proxy.supervision import ProxyProcesses
from apps.wan.bonding.engine.multipath_switches import SENDER_SWITCHES
from apps.wan.formats.pair_spec import PairSpec
from apps.wan.shared.agent.marks import IS_RESERVED
from apps.wan.shared.engine.addresses import EVERYWHERE, of_version
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.commands import CommandTimeoutError
from nfvportal.datapath.linux.dns import DNS_PORT
from nfvportal.datapath.linux.mptcp import MptcpEndpoint, MptcpKernel, require_mptcp, switches_set
from nfvportal.datapath.linux.netlink import ROUTE_LOCAL, Netlink, Route, Rule
from nfvportal.datapath.linux.nft_state import table_dormancy
from nfvportal.datapath.linux.nftables import BALANCING_CHAINS, FAMILIES, NftTable, chain, has_table, nft
from nfvportal.datapath.linux.numbers import (
    PROXY_BEFORE_INPUT,
    PROXY_DISCARD,
    PROXY_ENDPOINTS,
    PROXY_HANDLE,
    PROXY_HANDSHAKES,
    PROXY_INPUT,
    PROXY_INTERCEPTION,
    PROXY_LOG_GROUP,
    PROXY_MARK,
    PROXY_RULE,
    STEERING_PROTOCOL,
)
from nfvportal.datapath.linux.policy_routes import PolicyRoutes
from nfvportal.datapath.linux.repairs import record_check

logger = logging.getLogger(__name__)

TABLE: Final = "nfvportal_wan_proxy"
# Apart, because the proxy also works on a kernel that rejects it.
HANDSHAKES_TABLE: Final = "nfvportal_wan_proxy_handshakes"
# Packets of proxied connections have the mark, whose table delivers everything locally.
RULE: Final = Rule(EVERYWHERE[4], PROXY_MARK, PROXY_RULE, STEERING_PROTOCOL, mark=PROXY_MARK)
DISCARD_ADDRESS: Final = "127.79.0.1"
# From the discard prefix of RFC 6666. IPv6 has only one loopback address, so there the source tells what to discard.
PREFIX_IPV6: Final = "100::4e44:"
LOOPBACK_INDEX: Final = 1
ROUTE: Final = Route(EVERYWHERE[4], RULE.table, 0, STEERING_PROTOCOL, kind=ROUTE_LOCAL, oif=LOOPBACK_INDEX)
RULE_IPV6, ROUTE_IPV6 = replace(RULE, source=EVERYWHERE[6]), replace(ROUTE, prefix=EVERYWHERE[6])
# A chain for forwarded packets that may refuse some: by its policy, or with a rule.
FORWARD_FILTER: Final = re.compile(r"type filter hook forward [^;]*; policy (drop|accept;\n\t\t\S)")
# Ports that the device's own firewall keeps from us, by interface.
SHUT_OUT: Final = "shut_out"
# Of subflows beside the first: ours, and the kernel's own.
SUBFLOW_LIMIT, SUBFLOW_LIMIT_BEFORE = 8, 2
MAX_PORTS_TOLD: Final = 5
# A connection between the gateways takes three round trips to open. If they are longer than this, nobody waits for one.
NEAR_RTT_MS: Final = 10.0
# The rules follow a round-trip time that has changed by this factor.
RTT_CHANGE: Final = 1.5


class TcpProxy:
    """Keeps rules and process in line with the site pairs.

    Args:
        sample: takes how many connections are carried, as columns; ``None``: the other gateway does not answer.
    """

    def __init__(self, state_dir: Path, sample: Callable[[Mapping[str, list[Any]]], None]) -> None:
        self._sample = sample
        self._names: dict[int, str] = {}
        self.processes = ProxyProcesses(state_dir, self._tell)
        self._table, self._handshakes = NftTable(TABLE), NftTable(HANDSHAKES_TABLE)
        self._rejected = ""
        self._rtts_ms: dict[int, float] = {}
        # IPv6 joins with the first pair that asks for it, and stays for as long as its connections may.
        self._versions = {4, 6} if _has_ipv6_table() else {4}
        self._routes = PolicyRoutes("TCP proxy", STEERING_PROTOCOL, {RULE.table})
        # Whether the kernel may hold our state; ``None``: unknown, an earlier agent may have left some.
        self._is_installed: bool | None = None

    async def reconcile(self, pairs: Collection[PairSpec], lost: Collection[int] = ()) -> None:
        """Take what these site pairs ask for, and nothing else; what is carried already goes on until it ends.

        Args:
            lost: the numbers of the pairs whose connections are reset.

        Raises:
            InvalidInputError: the device lacks something; says what.
            OSError: a command failed.
        """
        pairs = sorted((pair for pair in pairs if pair.proxy is not None), key=lambda pair: pair.number)
        self._names = {pair.number: pair.name for pair in pairs if pair.side == "a"}
        trouble = await asyncio.to_thread(_way_around) if pairs else ""
        if trouble:
            pairs = []
        ends = [_end_of(pair)._replace(is_lost=pair.number in lost) for pair in pairs]
        shut_out = await asyncio.to_thread(self._set_up, pairs) if pairs else []
        await self.processes.follow(ends, lost)
        if not pairs and self.processes.is_running:  # its last connections still need the rules
            await asyncio.to_thread(self._ensure_rules, [])
        elif not pairs and self._is_installed is not False:
            await asyncio.to_thread(self._remove)
        if trouble := trouble or _firewall_words(shut_out):
            raise InvalidInputError("tcp_proxy", trouble)

    def note_round_trips(self, rtts_ms: Mapping[int, float]) -> None:
        """Take each site pair's round-trip time, for the next ``reconcile``."""
        before, self._rtts_ms = self._rtts_ms, {}
        for number, rtt_ms in rtts_ms.items():
            known_ms = before.get(number, 0.0)
            if known_ms / RTT_CHANGE <= rtt_ms <= known_ms * RTT_CHANGE and known_ms:
                self._rtts_ms[number] = known_ms
            elif rtt_ms > NEAR_RTT_MS:
                self._rtts_ms[number] = rtt_ms

    @property
    def is_intercepting(self) -> bool:
        """Whether new connections are proxied."""
        return bool(self.processes.ends)

    def _set_up(self, pairs: Collection[PairSpec]) -> list[tuple[str, int]]:
        """Tell the kernel whose packets are ours, and over which addresses it opens subflows.

        Returns:
            Interface and port of connections that the device's own firewall kept from us.
        """
        require_mptcp()
        self._is_installed = True
        switches_set(SENDER_SWITCHES, is_wanted=True)
        _set_endpoints([address for pair in pairs if pair.side == "a" for address in _addresses(pair)])
        return [] if self._ensure_rules(pairs) else _shut_out(self._versions)

    def _ensure_rules(self, pairs: Collection[PairSpec]) -> bool:
        """Deliver these pairs' new connections, and all open ones, to the process; return whether the table is new."""
        self._versions |= {6 for pair in pairs if pair.proxy and pair.proxy.hosts6}
        count = len(self._versions)
        if refused := self._routes.ensure([ROUTE, ROUTE_IPV6][:count], [RULE, RULE_IPV6][:count]).refused:
            raise OSError(f"the kernel rejected the proxy's route: {refused[RULE.table]}")
        try:
            if (
                text := "".join(_delay_rules(pairs, each) for each in sorted(self._versions))
            ) != self._rejected or not text:
                self._handshakes.ensure(text)
        except OSError as error:
            self._rejected = "" if isinstance(error, CommandTimeoutError) else text
            logger.warning("clients of the TCP proxy connect before their servers respond: %s", error)
        try:
            return self._table.ensure(
                "".join(_filter(pairs, each, self._rtts_ms) for each in sorted(self._versions))
            )
        except OSError as error:
            words = f"needs a kernel with nft_tproxy, nft_socket and nft_fib on this device ({error})"
            raise InvalidInputError("tcp_proxy", words[:400]) from error

    def _remove(self) -> None:
        """Take back what this life or an earlier one set."""
        if self._is_installed or _is_left_over():
            self._table.ensure("")
            self._handshakes.ensure("")
            _set_endpoints([], SUBFLOW_LIMIT_BEFORE)
            switches_set(SENDER_SWITCHES, is_wanted=False)
            self._routes.ensure([], [])
        self._is_installed, self._versions = False, {4}

    def _tell(self, counts: Mapping[str, int]) -> None:
        if self._names:
            self._sample(
                {
                    "at_s": [round(time.time(), 3)] * len(self._names),
                    "pair": list(self._names.values()),
                    "connection_count": [counts.get(str(number)) for number in self._names],
                }
            )


def listens_at(number: int, version: int = 4) -> str:
    """Return the address at which the process takes the hosts' connections of a site pair.

    >>> listens_at(258)
    '127.78.1.2'
    """
    return f"{PREFIX_IPV6}{number:x}" if version == 6 else f"127.78.{number >> 8}.{number & 255}"


def _has_ipv6_table() -> bool:
    return (FAMILIES[6], TABLE) in table_dormancy()


def _is_left_over() -> bool:
    """Whether the kernel holds any part of a proxy. Other programs may have flushed the rest."""
    with Netlink() as kernel:
        held: list[Route | Rule] = [*kernel.rules(STEERING_PROTOCOL), *kernel.routes(STEERING_PROTOCOL)]
    return any(entry.table == RULE.table for entry in held) or has_table(TABLE)


def _end_of(pair: PairSpec) -> End:
    proxy = pair.proxy
    assert proxy is not None
    key = hashlib.blake2s(pair.probe_key, person=b"tcpproxy").hexdigest()
    takes_at, port = (listens_at(pair.number), pair.probe_port), pair.probe_port
    called_at = proxy.addresses[0] if pair.side == "b" else proxy.peer, port
    peer_hosts = proxy.peer_hosts + proxy.peer_hosts6
    end = End(pair.number, pair.side, key, takes_at, called_at, peer_hosts, proxy.addresses)
    return end._replace(takes_ipv6_at=listens_at(pair.number, 6)) if proxy.hosts6 else end


def _filter(pairs: Collection[PairSpec], version: int, rtts_ms: Mapping[int, float]) -> str:
    """Return the rules for nft: who is taken, and what is carried already.

    Firewalls that refuse with an answer leave no second try to a host. So a port stays shut out for a day, or until the
    proxy is switched on again.
    """
    port = f"@{SHUT_OUT} {{ iif . tcp dport }}"
    icmp = "icmp" if version == 4 else "ipv6-icmp"
    begins = "tcp flags & (syn | ack) == syn"
    sentences = (
        f"table {FAMILIES[version]} {TABLE} {{",
        f"set {SHUT_OUT} {{",
        "type iface_index . inet_service; size 65535; flags dynamic, timeout; timeout 1d",
        "}",
        *(_burst_limit(pair.number, rtts_ms[pair.number]) for pair in pairs if pair.number in rtts_ms),
        "chain hosts {",
        f"{IS_RESERVED} return",
        *_takings(pairs, version, rtts_ms),
        "}\nchain take {",
        str(PROXY_INTERCEPTION),
        # First: a host may use a port again of which the kernel still remembers the last connection.
        f"{begins} tcp option mptcp missing iif . tcp dport != @{SHUT_OUT} jump hosts",
        # What routers say of a connection is for who holds it.
        f"meta l4proto {{ tcp, {icmp} }} socket transparent 1 meta mark set {PROXY_MARK} accept",
        # After the block rules: what they drop says nothing about the port.
        "}\nchain enter {",
        str(PROXY_BEFORE_INPUT),
        f"meta mark {PROXY_MARK} {begins} add {port}",
        "}\nchain arrive {",
        str(PROXY_INPUT),
        f"meta mark {PROXY_MARK} {begins} delete {port}",
        "}\n}\n",
    )
    return "\n".join(sentences)


def _delay_rules(pairs: Collection[PairSpec], version: int) -> str:
    """Return the table for ``handshakes.py``. It comes before connection tracking, which must see only what is sent.

    The SYN-ACK is dropped behind the loopback interface: the kernel forgets a request whose SYN-ACK it cannot resend.
    """
    copies = (
        f'meta priority {PROXY_HANDLE:x}:{pair.number:x} log prefix "{pair.number}" group {PROXY_LOG_GROUP} goto divert'
        for pair in pairs
    )
    ip = FAMILIES[version]
    source, target = (DISCARD_ADDRESS, DISCARD_ADDRESS) if version == 4 else (f"{PREFIX_IPV6}0", "::1")
    chains = (
        chain("divert", "", f"notrack {ip} saddr set {source} {ip} daddr set {target}"),
        chain("delay", "", *copies),
        chain("output", PROXY_HANDSHAKES, "tcp flags & (syn | ack) == syn | ack goto delay"),
        chain("discard", PROXY_DISCARD, f"{ip} saddr {source} drop"),
    )
    return "\n".join((f"table {ip} {HANDSHAKES_TABLE} {{", *chains, "}\n")) if pairs else ""


def _shut_out(versions: Collection[int]) -> list[tuple[str, int]]:
    """Return (interface, port) of what this device's firewall keeps from us.

    Raises:
        OSError: our rules are gone.
    """
    listings = (nft("-json", "list", "set", FAMILIES[version], TABLE, SHUT_OUT) for version in versions)
    told = [entry for listing in listings for entry in json.loads(listing)["nftables"]]
    elements = [item for entry in told for item in entry.get("set", {}).get("elem", [])]
    return sorted(
        {(str(name), int(port)) for name, port in (item["elem"]["val"]["concat"] for item in elements)}
    )


def _way_around() -> str:
    """Return why the proxy would be a way around this device's firewall; empty: it would not."""
    if all(name.startswith("nfvportal_") for _, name in table_dormancy()):
        return ""  # listing our own rules would cost more than the rest of a reconciliation
    tables = re.split(r"^(?=table )", nft("--terse", "list", "ruleset"), flags=re.MULTILINE)
    others = [table for table in tables if not re.match(r"table \w+ nfvportal_", table)]
    if any(map(FORWARD_FILTER.search, others)) and not any(f"{PROXY_MARK:#x}" in table for table in others):
        return (
            "is inactive: this device's firewall filters forwarded traffic, and proxied connections use its input "
            "and output chains instead. Repeat the restrictions there, then accept input packets with mark "
            f"{PROXY_MARK:#x}"
        )
    return ""


def _firewall_words(shut_out: Sequence[tuple[str, int]]) -> str:
    if not shut_out:
        return ""
    told = ", ".join(f"{port} from {name}" for name, port in shut_out[:MAX_PORTS_TOLD])
    more = f" and {len(shut_out) - MAX_PORTS_TOLD} more" if len(shut_out) > MAX_PORTS_TOLD else ""
    return (
        f"bypasses TCP to port {told}{more}: this device's firewall rejects it. "
        f"Accept packets with mark {PROXY_MARK:#x} in its input chain, then disable and enable the proxy"
    )


def _burst_limit(number: int, rtt_ms: float) -> str:
    """Return the chain that lets the kernel forward the connections for which the process would have no way ready."""
    per_minute = max(1, int(60_000 * READY_COUNT / (4 * rtt_ms)))
    limit = f"limit rate over {per_minute}/minute burst {READY_COUNT} packets accept"
    return chain(f"{BALANCING_CHAINS}{number}", "", "socket transparent 1 return", limit)


def _takings(pairs: Collection[PairSpec], version: int, limited: Collection[int]) -> Iterator[str]:
    ip = FAMILIES[version]
    for pair in pairs:
        if (proxy := pair.proxy) is None or not (hosts := _set_of([*proxy.hosts, *proxy.hosts6], version)):
            continue
        links = ", ".join(f'"{link.interface}"' for link in pair.links)
        # The headquarters' port forwards translate only what its kernel routes.
        public = (link.tunnel.endpoint for link in pair.links if link.tunnel and link.tunnel.endpoint)
        bypass = _set_of([*proxy.bypass_prefixes, *proxy.bypass_prefixes6, *public], version)
        # The zones may still redirect DNS to the gateway's resolver.
        ports = ", ".join(map(str, sorted({*proxy.bypass_ports, DNS_PORT})))
        place = listens_at(pair.number) if version == 4 else f"[{listens_at(pair.number, 6)}]"
        match = " ".join(
            (
                f"meta l4proto tcp {ip} saddr {{ {hosts} }}",
                f"{ip} daddr != {{ {bypass} }}" if bypass else "",
                f"tcp dport != {{ {ports} }}",
                f"fib daddr . mark oifname {{ {links} }}",
            )
        )
        if pair.number in limited:
            yield f"{match} jump {BALANCING_CHAINS}{pair.number}"
        yield f"{match} tproxy to {place}:{pair.probe_port} meta mark set {PROXY_MARK} accept"


def _set_of(prefixes: Iterable[str], version: int) -> str:
    """Return the prefixes of one IP version as nft takes them: none within another."""
    networks = collapse_addresses(map(ip_network, of_version(version, prefixes)))  # type: ignore[type-var]
    return ", ".join(map(str, networks))


def _addresses(pair: PairSpec) -> tuple[str, ...]:
    return pair.proxy.addresses if pair.proxy is not None else ()


def _set_endpoints(addresses: Sequence[str], subflow_limit: int = SUBFLOW_LIMIT) -> None:
    """Have the kernel open a subflow over each of these addresses; endpoints of others stay."""
    kernel = MptcpKernel()
    try:
        wanted = {MptcpEndpoint(address, 0) for address in addresses[: len(PROXY_ENDPOINTS)]}
        held = kernel.endpoints()
        ours = {endpoint: number for endpoint, number in held.items() if number in PROXY_ENDPOINTS}
        for endpoint in ours.keys() - wanted:
            kernel.delete_endpoint(ours.pop(endpoint))
        free = [number for number in PROXY_ENDPOINTS if number not in ours.values()]
        for endpoint, number in zip(sorted(wanted - held.keys()), free, strict=False):
            kernel.add_endpoint(endpoint, number)
        held_limit, accepted_limit = kernel.limits()
        if held_limit != subflow_limit:
            kernel.set_limits(subflow_limit, accepted_limit)
        is_intact = wanted <= held.keys() and held_limit == subflow_limit
        record_check("MPTCP endpoints", (wanted, subflow_limit), is_intact=is_intact)
    finally:
        kernel.close()
