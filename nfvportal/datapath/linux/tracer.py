"""Works out what this kernel does with a packet that arrives, from its nftables rules and its own route lookups.

No packet is injected and nothing changes. All calls block.
"""

import contextlib
import errno
import os
import socket
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from ipaddress import ip_address
from pathlib import Path
from typing import Final

from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.listeners import listeners
from nfvportal.datapath.linux.neighbours import neighbour_macs
from nfvportal.datapath.linux.netlink import ROUTE_LOCAL, ROUTE_UNICAST, ROUTE_UNREACHABLE, family_of
from nfvportal.datapath.linux.nft_expressions import (
    CT_CONFIRMED,
    CT_DNAT,
    CT_SEEN_REPLY,
    CT_SNAT,
    PacketState,
    UnknownError,
)
from nfvportal.datapath.linux.nft_interpreter import Interpreter, Ruleset
from nfvportal.datapath.linux.nft_listing import nft_entries
from nfvportal.datapath.linux.nft_state import table_dormancy
from nfvportal.datapath.linux.route_lookup import NOT_FORWARDED, Found, RouteLookup
from nfvportal.datapath.linux.trace_records import MAX_EVENTS, Packet, Trace, TraceEvent
from nfvportal.datapath.linux.uplinks import find_uplink

# Of the paths that rules which cannot be evaluated open up. With more, the answer is "depends".
MAX_PATHS: Final = 64
_PROC_NET: Final = Path("/proc/thread-self/net")
_ROUTE_ERRORS: Final = {
    errno.ENETUNREACH: "there is no route from this source to the destination",
    errno.EHOSTUNREACH: "the destination is unreachable",
    errno.EACCES: "a route prohibits the destination",
    errno.EXDEV: "the reverse-path filter rejects the source on this interface",
    errno.EINVAL: "the route is a black hole, or the source is not valid on this interface",
}


def trace_packet(packet: Packet) -> Trace:
    """Return a packet's path. If it cannot be worked out, the verdict is ``unknown``."""
    return next(trace_exchange(packet))


def trace_exchange(packet: Packet) -> Iterator[Trace]:
    """Yield a packet's path and, if it is forwarded, that of its reply."""
    try:
        with RouteLookup() as routes:
            host = _Host(routes)
            packet = replace(packet, interface=host.arrival_of(packet))
            ruleset = _read_ruleset()
            trace = _explore(ruleset, host, PacketState(packet, packet))
            yield _completed(trace)
            if trace.verdict == "forwarded":
                status = CT_SEEN_REPLY | CT_CONFIRMED
                status |= CT_SNAT * bool(trace.last("snat")) | CT_DNAT * bool(trace.last("dnat"))
                packet = trace.leaving.reply(trace.interface)
                start = PacketState(
                    trace.packet, packet, ct_status=status, ct_mark=trace.ct_mark, is_reply=True
                )
                yield _completed(_explore(ruleset, host, start))
    except (InvalidInputError, OSError, ValueError) as error:
        yield Trace(packet, packet, "unknown", error=str(error)[:500])


def _completed(trace: Trace) -> Trace:
    packet = trace.packet
    events = (*_legacy_tables(packet.version), *trace.events)
    if len(events) > MAX_EVENTS:
        return Trace(packet, packet, "unknown", error=f"the packet meets more than {MAX_EVENTS} rules")
    return replace(trace, events=events)


def _read_ruleset() -> Ruleset:
    # By netlink, because nft 1.0.6 lists garbage as the flags of a table.
    if not (tables := table_dormancy()):
        return Ruleset({"nftables": []})
    listing = {"nftables": nft_entries(is_numeric=True)}
    return Ruleset(listing, {table for table, is_dormant in tables.items() if is_dormant})


def _legacy_tables(version: int) -> list[TraceEvent]:
    with contextlib.suppress(OSError):
        if names := (_PROC_NET / f"ip{'6' if version == 6 else ''}_tables_names").read_text().split():
            what = f"the iptables-legacy tables ({', '.join(sorted(names))})"
            return [TraceEvent("depends", "prerouting", value=what)]
    return []


@dataclass(frozen=True, slots=True)
class _Path:
    """A trace, and for each undecidable rule: whether it applied, its position in the events, and its event."""

    trace: Trace
    choices: list[tuple[bool, int, TraceEvent]]

    @property
    def outcome(self) -> object:
        trace = self.trace
        if trace.verdict == "dropped":
            return trace.verdict, any(event.kind == "depends" for event in trace.events)
        return replace(trace, events=tuple(event for event in trace.events if event.kind == "depends"))


def _explore(ruleset: Ruleset, host: "_Host", start: PacketState) -> Trace:
    """Follow every possible path. Return one that is not dropped, if any, with the rules that decide between them."""
    paths: list[_Path] = []
    pending: list[list[bool]] = [[]]
    while pending and len(paths) < MAX_PATHS:
        given = pending.pop()
        paths.append(path := _follow(ruleset, host, start, given))
        taken = [choice[0] for choice in path.choices]
        pending += ([*taken[:at], True] for at in range(len(given), len(taken)))
    shown = next((path for path in paths if path.trace.verdict != "dropped"), paths[0])
    others = [[choice[0] for choice in path.choices] for path in paths if path.outcome != shown.outcome]
    forks = {
        next(at for at, (own, other) in enumerate(zip(shown.choices, each, strict=False)) if own[0] != other)
        for each in (*others, *pending)
    }
    events = list(shown.trace.events)
    for at in sorted(forks, reverse=True)[-10:]:
        events.insert(*shown.choices[at][1:])
    return replace(shown.trace, events=tuple(events))


def _follow(ruleset: Ruleset, host: "_Host", start: PacketState, given: list[bool]) -> _Path:
    """Return the path on which the first undecidable rules apply as ``given``, and later ones do not."""
    choices: list[tuple[bool, int, TraceEvent]] = []

    def choose(event: TraceEvent) -> bool:
        applies = len(choices) < len(given) and given[len(choices)]
        choices.append((applies, len(rules.events), event))
        return applies

    packet = start.packet
    state, route, verdict = replace(start, translated_at=set()), Found(), "dropped"
    rules = Interpreter(ruleset, host, state, choose)
    has_arrived = rules.passes("ingress") and rules.passes("prerouting")
    mark = state.mark
    if has_arrived:
        route = host.routes.arriving(state.packet, mark)
        if problem := _routing_problem(route, state):
            rules.events.append(TraceEvent("drop", "routing", reason=problem))
        elif route.kind in NOT_FORWARDED:
            rules.events.append(TraceEvent("route", "routing"))
            if rules.passes("input"):
                verdict = "proxied" if state.is_intercepted else "local"
        else:
            state.oif, state.next_hop = route.interface, route.gateway or state.packet.destination
            rules.events.append(TraceEvent("route", "routing", value=state.oif))
            if all(map(rules.passes, ("forward", "postrouting", "egress"))):
                verdict = "forwarded"
    trace = Trace(
        packet, state.packet, verdict, tuple(rules.events), state.oif, state.next_hop, route.table, mark,
        state.ct_mark, state.priority, is_to_device=host.type_of(packet.destination) in NOT_FORWARDED,
        is_from_device=host.type_of(state.packet.source) in NOT_FORWARDED,
    )  # fmt: skip
    return _Path(trace, choices)


def _routing_problem(route: Found, state: PacketState) -> str:
    if route.kind in NOT_FORWARDED:
        return ""
    name = state.packet.interface
    switches = (
        [f"ipv4/conf/{name}/forwarding"]
        if state.packet.version == 4
        else ["ipv6/conf/all/forwarding", f"ipv6/conf/{name}/force_forwarding"]
    )
    if not any(
        path.exists() and int(path.read_text()) for path in (Path("/proc/sys/net", each) for each in switches)
    ):
        return f"IP forwarding is disabled on {name}"
    if ip_address(state.packet.destination).is_multicast:
        return "multicast is not routed"
    if route.error or route.kind != ROUTE_UNICAST:
        return _ROUTE_ERRORS.get(route.error or errno.EHOSTUNREACH) or os.strerror(route.error)
    if state.is_intercepted:
        return "a proxy has intercepted it, but no route delivers it locally"
    ends = state.packet.source, state.packet.destination
    if state.packet.version == 6 and any(ip_address(end).is_link_local for end in ends):
        return "link-local addresses are not forwarded"
    return ""


class _Host:
    """The device, as the rules see it; see ``nft_expressions.Host``."""

    def __init__(self, routes: RouteLookup) -> None:
        self.routes, self.now_s = routes, time.time()

    def arrival_of(self, packet: Packet) -> str:
        """Return the interface on which a packet arrives: the given one, else where its replies would leave.

        Raises:
            InvalidInputError: there is no such interface, or the device itself is the source.
        """
        if packet.interface:
            if self.routes.link(packet.interface) is None:
                raise InvalidInputError("", f"it has no interface {packet.interface}")
            return packet.interface
        if self.type_of(packet.source) in NOT_FORWARDED:
            raise InvalidInputError(
                "source", "must be another host's address: only arriving packets are traced"
            )
        if not self.routes.has_specific_route(packet.source):
            for name, own in self.routes.global_addresses(family_of(packet.source)):
                if own.ip == ip_address(packet.destination) and find_uplink(name, packet.source):
                    return name
        if not (found := self._reverse(packet)).interface or found.kind != ROUTE_UNICAST:
            raise InvalidInputError(
                "", f"no route leads back to {packet.source}; enter the arrival interface"
            )
        return found.interface

    def type_of(self, address: str) -> int:
        """Return the route type of an address. For IPv4, the kernel consults only its local table."""
        found = self.routes.sending(address)
        if found.kind in NOT_FORWARDED:
            return found.kind
        return ROUTE_UNREACHABLE if found.error and ":" in address else ROUTE_UNICAST

    def fib(self, state: PacketState, result: str, flags: Iterable[str]) -> int | str:
        packet, flags = state.packet, set(flags)
        only = packet.interface if "iif" in flags else state.oif if "oif" in flags else ""
        if result == "type":
            kind = self.type_of(address := packet.source if "saddr" in flags else packet.destination)
            if only and kind == ROUTE_LOCAL and self.routes.matching(address).interface != only:
                return ROUTE_UNICAST
            return kind
        if result not in ("oif", "oifname"):
            raise UnknownError(f"fib {result}")
        mark = state.mark if "mark" in flags else 0
        if "saddr" in flags:
            found = self._reverse(packet, mark)
        # The kernel looks up as if the packet came from lo. Our request also passes lo's reverse-path filter.
        elif (found := self.routes.arriving(replace(packet, interface="lo"), mark)).error:
            found = self.routes.arriving(packet, mark)
        return found.interface if found.kind == ROUTE_UNICAST and only in ("", found.interface) else ""

    def sender_mac(self, packet: Packet) -> str:
        packet = replace(packet, source=packet.sender or packet.source)
        neighbour = self._reverse(packet).gateway or packet.source
        if mac := neighbour_macs().get((packet.interface, neighbour)):
            return mac
        raise UnknownError(f"the MAC address of {neighbour}")

    def is_listening(self, protocol: str, address: str, port: int) -> bool:
        wanted = {
            str(ip_address(address)),
            "::",
            *(["0.0.0.0"] if family_of(address) == socket.AF_INET else []),
        }
        return any(own in wanted and number == port for own, number in listeners(protocol))

    def address_of(self, interface: str, towards: str) -> str:
        held = self.routes.global_addresses(family_of(towards))
        own = [address for name, address in held if name == interface]
        if family_of(towards) == socket.AF_INET6 and len(own) != 1:
            raise UnknownError("the selection of an IPv6 source address")
        nearby = [address for address in own if ip_address(towards) in address.network]
        return next((str(each.ip) for each in (*nearby, *own, *(address for _, address in held))), "")

    def _reverse(self, packet: Packet, mark: int = 0) -> Found:
        """Return the route of a reply. Policy rules may select it by its source, which is the packet's destination."""
        if self.type_of(packet.destination) == ROUTE_LOCAL:
            return self.routes.sending(packet.source, packet.destination, mark)
        reply = Packet(packet.destination, packet.source, "icmp", interface="lo")
        found = self.routes.arriving(reply, mark)
        if found.error == errno.EXDEV and (inner := self.routes.sending(packet.destination).interface):
            found = self.routes.arriving(replace(reply, interface=inner), mark)
        return self.routes.sending(packet.source, mark=mark) if found.error else found
