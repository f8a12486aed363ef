"""Port forwards as a part of a gateway."""

import asyncio
import socket
from collections.abc import Collection, Mapping
from typing import Final

from apps.wan.formats.lan_spec import PROTOCOLS, PROVIDERS, Forward
from apps.wan.forwards.agent.rules import TABLE, Surroundings, forward_table
from apps.wan.shared.agent.part import GatewayState, Part
from apps.wan.shared.engine.addresses import of_version
from apps.wan.shared.engine.site_prefixes import containing
from apps.wan.zones.engine.rules import INTERNET_ONLY, ISOLATED
from nfvportal.agent.role import RoleContext
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.conntrack import (
    DESTINATION_NAT,
    SEEN_REPLY,
    Connection,
    Flow,
    connections,
    forget,
)
from nfvportal.datapath.linux.listeners import listeners
from nfvportal.datapath.linux.nftables import NftTable

_NUMBERS: Final[Mapping[int, str]] = {socket.IPPROTO_TCP: "tcp", socket.IPPROTO_UDP: "udp"}


class ForwardsPart(Part):
    """Keeps the rules, and ends the connections of a forward that was removed or restricted."""

    name = "port_forwards"
    is_site_wide = True

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._table = NftTable(TABLE)
        self._installed: frozenset[Forward] = frozenset()
        self._problems: Mapping[str, str] = {}

    async def reconcile(self) -> None:
        """Install the forwards that can work."""
        before = self.report()
        await asyncio.to_thread(self._install, self.state.settings.lan.forwards)
        self.state.has_news |= before != self.report()
        if self._problems:
            raise InvalidInputError(self.name, "; ".join(map(": ".join, self._problems.items())))

    def report(self) -> Mapping[str, object]:
        """Return the forwards that are installed, and why the others are not."""
        problems = dict.fromkeys(sorted(each.name for each in self._installed), "") | dict(self._problems)
        return (
            {"forwards": [{"name": name, "problem": each} for name, each in problems.items()]}
            if problems
            else {}
        )

    async def withdraw(self) -> None:
        """Remove the rules."""
        await asyncio.to_thread(self._install, ())

    def _install(self, forwards: Collection[Forward]) -> None:
        state, uplinks = self.state, self.state.uplinks
        nearby = [each for networks in uplinks.networks.values() for each in networks]
        pairs = [pair for pair in state.specs_of(state.asked) if pair.side == "a"] if forwards else []
        # Managed Internet access closes the gateway's ports. Otherwise a forward would hide a public service.
        is_open = bool(forwards) and state.policy is None
        used = (
            {port for own, port in listeners("tcp") if own in ("0.0.0.0", "::") or containing(own, nearby)}
            if is_open
            else set()
        )
        self._problems = {
            each.name: problem
            for each in forwards
            if (problem := _problem(each, used, bool(uplinks.networks)))
        }
        working = [each for each in forwards if each.name not in self._problems]
        around = Surroundings(
            uplinks.networks,
            [each.address for each in state.settings.lan.public_addresses],
            [
                link.tunnel.endpoint
                for pair in pairs
                for link in pair.links
                if link.tunnel and not link.tunnel.source
            ],
            of_version(4, uplinks.lans),
            state.settings.lan.devices(INTERNET_ONLY, ISOLATED),
        )
        if self._table.ensure(forward_table(working, around)) and working:
            _forget_unanswered(working, around.nearby)
        if gone := self._installed.difference(working):
            translated = (each for each in connections() if each.status & DESTINATION_NAT)
            forget(
                [
                    each
                    for each in translated
                    if _is_of(each, gone)
                    and not _is_of(each, _at_address(each, working, around), checks_source=True)
                ]
            )
        self._installed = frozenset(working)


def _at_address(connection: Connection, forwards: Collection[Forward], around: Surroundings) -> list[Forward]:
    """Return the forwards on the address that a connection uses: this gateway's, or its headquarters'."""
    address = connection.original.destination
    if containing(address, around.nearby):
        return [each for each in forwards if each.via == PROVIDERS and around.answers(each, address)]
    return [each for each in forwards if each.via != PROVIDERS]


def _forget_unanswered(forwards: Collection[Forward], public: Collection[str]) -> None:
    """Delete the entries of senders that began before their forward did: only a first packet is translated."""
    unanswered = (each for each in connections() if not each.status & (SEEN_REPLY | DESTINATION_NAT))
    forget(
        [
            each
            for each in unanswered
            if containing(each.original.destination, public)
            and any(_has_port(one, each.original) for one in forwards)
        ]
    )


def _has_port(forward: Forward, flow: Flow) -> bool:
    is_carried = _NUMBERS.get(flow.protocol) in PROTOCOLS[forward.protocol]
    return is_carried and forward.first_port <= flow.destination_port <= forward.last_port


def _problem(forward: Forward, used_ports: Collection[int], has_uplink: bool) -> str:
    if forward.via != PROVIDERS or forward.address:
        return ""
    if not has_uplink:
        return "this gateway has no uplink that carries only Internet traffic"
    taken = (port for port in used_ports if forward.first_port <= port <= forward.last_port)
    if forward.protocol != "udp" and (port := min(taken, default=0)):
        return f"a program on this gateway listens on TCP port {port}"
    return ""


def _is_of(connection: Connection, forwards: Collection[Forward], *, checks_source: bool = False) -> bool:
    original, reply = connection.original, connection.reply
    return any(
        _has_port(each, original)
        and (reply.source, reply.source_port) == (each.target, each.target_port or original.destination_port)
        and not (checks_source and each.sources and not containing(original.source, each.sources))
        for each in forwards
    )
