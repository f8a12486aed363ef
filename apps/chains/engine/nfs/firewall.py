"""Firewall: ordered rules over the five-tuple, and a table of allowed ``connections`` whose replies pass.

Parameters: ``rules``: list of ``{action: allow|deny|reject, src, dst, proto, src_port, dst_port}``, the first that
matches decides; ``default``: an action (deny); ``is_stateful`` (true); ``flows_max`` (65536). ``reject`` also replies
with a TCP reset or an ICMP error. DNS to the addresses in ``resolvers`` passes; the portal adds those of a
gateway, whose queries enter chains only to be inspected. Packets that are not IP pass:
filtering them is the switch's task. Later fragments follow their first. Where a rule asks for ports of TCP or UDP that
nobody can read (a lone fragment, a header that is cut), the packet is dropped (RFC 1858). ICMP errors pass with the
flow that they are about, if it was allowed: else anybody could name a sender whom the rules trust. A TCP connection
from before the firewall is noted only by a packet of its client: else its server could keep a denied one open.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

from apps.chains.engine.nfs.connections import (
    DNS_PORT,
    Connection,
    ConnectionFunction,
    as_data,
    is_from_client,
)
from apps.chains.engine.nfs.flow_match import ANY, MATCH_FIELDS, FlowMatch, read_match, rule_name
from apps.chains.engine.nfs.network_function import FLOWS_MAX, generation_of, reverse_key
from apps.chains.engine.nfs.settings import Settings
from apps.chains.engine.packets.packet import WITH_PORTS, Packet
from apps.chains.engine.packets.protocols import TCP
from apps.chains.engine.packets.replies import REJECTION

RULES_MAX = 4096
RESOLVER: Final = "DNS to the gateway"
_VERDICTS_MAX = 65_536
_IPV4_KEY_BYTES = 13
_ACTIONS = ("allow", "deny", "reject")


@dataclass(frozen=True, slots=True)
class Rule:
    """One rule: what counters call it, what it matches and what then happens."""

    name: str
    match: FlowMatch
    action: str


_KNOWN: Final = Rule("established flows", ANY, "allow")
_STRAY: Final = Rule("unrelated ICMP errors: deny", ANY, "deny")
_ENDED: Final = Rule("flows that new rules deny", ANY, "deny")
_FULL: Final = Rule("connection table full: deny", ANY, "deny")
_HIDDEN: Final = Rule("unreadable ports: deny", ANY, "deny")


def has_reject_action(params: Mapping[str, Any]) -> bool:
    """Whether a firewall with these valid parameters may reply."""
    return "reject" in (params.get("default"), *(rule.get("action") for rule in params.get("rules", ())))


class Firewall(ConnectionFunction):
    """See the module. Attributes: ``counters``: ``passed, denied``, and by rule the packets that met it.

    Complexity: O(1) for known flows, else O(rules).
    """

    def __init__(self, params: Mapping[str, object]) -> None:
        settings = Settings(params, "params", ("rules", "default", "is_stateful", "flows_max", "resolvers"))
        super().__init__(settings.integer("flows_max", 1, 1 << 20, FLOWS_MAX))
        default = settings.choice("default", _ACTIONS, "deny")
        # The portal requires an action, but a spec that an agent of 0.12 has saved may lack it.
        self.rules = [
            Rule(rule_name(index, row), read_match(row), row.choice("action", _ACTIONS, "allow"))
            for index, row in enumerate(settings.objects("rules", RULES_MAX, ("action", *MATCH_FIELDS)))
        ]
        self.rules[:0] = (
            Rule(
                RESOLVER,
                read_match(
                    Settings(
                        {"dst": address, "proto": proto, "dst_port": DNS_PORT},
                        "params.resolvers",
                        MATCH_FIELDS,
                    )
                ),
                "allow",
            )
            for address in settings.items("resolvers", RULES_MAX)
            for proto in ("udp", "tcp")
        )
        self.rules.append(Rule(f"default: {default}", ANY, default))
        self.generation = generation_of([(rule.match, rule.action) for rule in self.rules])
        self.is_stateful = settings.flag("is_stateful", True)
        self.counters.update({rule.name: 0 for rule in self.rules})
        # What the rules say is a function of the key: remembering it is no state.
        self._verdicts: dict[tuple[bytes, bool], Rule] = {}

    def process(self, packet: Packet, at_us: int) -> bool:
        """Pass, drop or reject."""
        key, has_ports = self.flow_of(packet)
        is_passing = True
        if key:
            rule = (
                self._track(packet, key, has_ports, at_us)
                if self.is_stateful
                else self._verdict(key, has_ports)
            )
            self.counters[rule.name] += 1
            is_passing = rule.action == "allow"
            self.reply = REJECTION if rule.action == "reject" else None
        self.counters["passed" if is_passing else "denied"] += 1
        return is_passing

    def _track(self, packet: Packet, key: bytes, has_ports: bool, at_us: int) -> Rule:
        flags = packet.tcp_flags
        known = self.find(key, at_us, flags) or self.find(reverse_key(key), at_us, flags)
        if known is None:
            rule = _STRAY if packet.quote else self._verdict(key, has_ports)
            ports = int.from_bytes(key[-5:-3]), int.from_bytes(key[-3:-1])
            if rule.action != "allow" or not is_from_client(key[-1], flags, *ports):
                return rule
            if not self.make_room(key, at_us):
                return _FULL
            self.track(self.add(key, as_data(self.generation)), at_us, flags, is_reply=False)
            return rule
        is_allowed, is_reply = self._is_still_allowed(known, has_ports), known.key != key
        if packet.quote:  # an error neither renews nor ends a connection (RFC 5508)
            return _KNOWN if is_allowed else _STRAY
        self.track(known, at_us, flags, is_reply=is_reply)
        if is_allowed:
            return _KNOWN
        # Otherwise the server's next packet could open it again.
        return _ENDED if is_reply and key[-1] == TCP else self._verdict(key, has_ports)

    def _is_still_allowed(self, known: Connection, has_ports: bool) -> bool:
        """Check a connection against the rules if they have changed. It notes their generation; negative if denied."""
        if abs(known.number) != self.generation:
            is_allowed = self._verdict(known.key, has_ports).action == "allow"
            known.data = as_data(self.generation if is_allowed else -self.generation)
        return known.number > 0

    def _verdict(self, key: bytes, has_ports: bool) -> Rule:
        rule = self._verdicts.get((key, has_ports))
        if rule is None:
            rule = self._judge(4 if len(key) == _IPV4_KEY_BYTES else 6, key, has_ports)
            if len(self._verdicts) >= _VERDICTS_MAX:
                self._verdicts.clear()
            self._verdicts[key, has_ports] = rule
        return rule

    def _judge(self, version: int, key: bytes, has_ports: bool) -> Rule:
        is_hidden = not has_ports and key[-1] in WITH_PORTS
        for rule in self.rules:
            if rule.match.has(version, key, has_ports):
                return rule
            if is_hidden and rule.match.has_ends(version, key):
                break
        return _HIDDEN
