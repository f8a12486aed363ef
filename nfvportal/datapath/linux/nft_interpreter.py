"""Runs one packet through the chains of ``nft --json --numeric list ruleset``, without touching the kernel.

Where a rule may or may not apply, the interpreter asks its caller, which can so explore every possible path.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import replace
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network
from typing import Any, Final

from nfvportal.datapath.linux.nft_expressions import (
    CT_DNAT,
    CT_ESTABLISHED,
    CT_INVALID,
    CT_NEW,
    CT_SNAT,
    CT_UNTRACKED,
    Expressions,
    Host,
    NoMatchError,
    PacketState,
    UnknownError,
)
from nfvportal.datapath.linux.nftables import BALANCING_CHAINS, DIVERSION_CHAINS, GUARD_CHAINS, GUARD_TABLES
from nfvportal.datapath.linux.trace_records import TraceEvent

OWN_TABLES: Final = "nfvportal_"
CONNTRACK_PRIORITY: Final = -200
# All NAT chains of a hook run at these priorities; their own only orders them among each other.
NAT_PRIORITIES: Final = {"prerouting": -100, "input": 100, "postrouting": 100}
_VERDICTS: Final = ("accept", "drop", "return", "continue", "jump", "goto")
_NO_EFFECT: Final = ("counter", "log", "flow", "last", "ct helper", "ct timeout", "ct expectation", "reset")
_HARMLESS_TARGETS: Final = ("LOG", "NFLOG", "TCPMSS", "TRACE", "CHECKSUM", "AUDIT")
_TRACKED: Final = {
    ("meta", "mark"): "mark", ("meta", "priority"): "priority", ("ct", "mark"): "ct_mark",
}  # fmt: skip
_HEADER_FIELDS: Final = {
    "saddr": "source", "daddr": "destination", "sport": "source_port", "dport": "destination_port", "dscp": "dscp",
}  # fmt: skip
# What an expression of an unexpected shape raises.
_NOT_UNDERSTOOD: Final = (UnknownError, KeyError, TypeError, ValueError, AttributeError)
Json = Mapping[str, Any]
Table = tuple[str, str]
Verdict = tuple[str, str]


class Ruleset:
    """The chains, rules and sets of a listing, by family and table name.

    Args:
        dormant: the tables to leave out.
    """

    def __init__(self, listing: Json, dormant: Collection[Table] = ()) -> None:
        self.rules: dict[tuple[Table, str], list[Json]] = defaultdict(list)
        self.sets: dict[Table, dict[str, list[Any]]] = defaultdict(dict)
        self._base_chains: list[Json] = []
        for entry in listing["nftables"]:
            ((kind, item),) = entry.items()
            if (table := (item.get("family"), item.get("table"))) in dormant:
                continue
            if kind == "rule":
                self.rules[table, item["chain"]].append(item)
            elif kind in ("set", "map"):
                self.sets[table][item["name"]] = item.get("elem", [])
            elif kind == "chain" and "hook" in item:
                self._base_chains.append(item)

    def base_chains(self, hook: str, version: int) -> list[Json]:
        """Return a hook's chains in the kernel's order; of equal priorities, the newest is first.

        Our own netdev chains only divert packets to queues and network functions, and are left out.
        """
        families = ("inet", "netdev", "ip" if version == 4 else "ip6")
        chains = [
            chain
            for chain in reversed(self._base_chains)
            if chain["hook"] == hook and chain["family"] in families and not _only_diverts(chain)
        ]
        return sorted(chains, key=lambda chain: (_priority(chain), chain["prio"]))


def _only_diverts(chain: Json) -> bool:
    is_diversion = chain["family"] == "netdev" or chain["name"].startswith(DIVERSION_CHAINS)
    return bool(is_diversion and chain["table"].startswith(OWN_TABLES))


def _priority(chain: Json) -> int:
    return int(NAT_PRIORITIES[chain["hook"]] if chain["type"] == "nat" else chain["prio"])


class Interpreter:
    """One path of one packet.

    Args:
        choose: decides whether a rule applies that cannot be evaluated; it gets the ``depends`` event for that rule.
    """

    def __init__(
        self, ruleset: Ruleset, host: Host, state: PacketState, choose: Callable[[TraceEvent], bool]
    ) -> None:
        self.events: list[TraceEvent] = []
        self._ruleset, self._host, self._state, self._choose = ruleset, host, state, choose
        self._place = TraceEvent("accept", "")  # the rule that is being evaluated

    def passes(self, hook: str) -> bool:
        """Run all chains of a hook; return whether the packet goes on."""
        state = self._state
        for chain in self._ruleset.base_chains(hook, state.packet.version):
            if hook == "prerouting" and _priority(chain) > CONNTRACK_PRIORITY:
                self._track()
            if _priority(chain) >= NAT_PRIORITIES.get(hook, 0):
                self._translate_back(hook)
            if chain["type"] == "nat" and (hook in state.translated_at or state.ct_state != CT_NEW):
                continue
            self._place = policy = TraceEvent("accept", hook, chain["table"], chain["name"])
            if hook in ("ingress", "egress") and not self._is_on_device(chain):
                continue
            verdict = self._run((chain["family"], chain["table"]), chain["name"])
            if not verdict:
                self._place, verdict = policy, chain.get("policy", "accept")
            if verdict == "drop" or (chain["type"] == "filter" and hook in ("input", "forward")):
                self._note(verdict)
            if verdict == "drop":
                return False
        if hook == "prerouting":
            self._track()
        self._translate_back(hook)
        return True

    def _translate_back(self, hook: str) -> None:
        """Give a reply the addresses that its request arrived with."""
        state, request = self._state, self._state.original
        if state.is_reply and hook == "prerouting":
            state.packet = replace(
                state.packet, destination=request.source, destination_port=request.source_port
            )
        elif state.is_reply and hook == "postrouting":
            state.packet = replace(
                state.packet, source=request.destination, source_port=request.destination_port
            )

    def _track(self) -> None:
        if self._state.ct_state == CT_INVALID:
            self._state.ct_state = CT_ESTABLISHED if self._state.is_reply else CT_NEW

    def _is_on_device(self, chain: Json) -> bool:
        if "dev" not in chain:  # nft 1.0 does not list it
            return self._choose(replace(self._place, kind="depends", value="the chain's interface"))
        devices = [chain["dev"]] if isinstance(chain["dev"], str) else chain["dev"]
        return (self._state.packet.interface if chain["hook"] == "ingress" else self._state.oif) in devices

    def _note(self, kind: str, value: str = "") -> None:
        is_guard = self._place.table.startswith(GUARD_TABLES) or self._place.chain.startswith(GUARD_CHAINS)
        if kind in ("drop", "depends") or not is_guard:  # else it repeats what the feature's own table does
            self.events.append(replace(self._place, kind=kind, value=value[:200]))

    def _run(self, table: Table, name: str, reason: str = "") -> str:
        """Return ``accept`` or ``drop``; empty at the end of the chain. The kernel permits no loops.

        Args:
            reason: of the rule that led here, for the rules without a comment.
        """
        if table[1].startswith(OWN_TABLES) and name.startswith(BALANCING_CHAINS):
            return ""
        expressions = Expressions(self._state, self._host, self._ruleset.sets[table])
        for rule in self._ruleset.rules[table, name]:
            self._place = TraceEvent(
                "accept", self._place.hook, table[1], name, rule["handle"], rule.get("comment", reason)
            )
            verdict, target = self._rule(rule["expr"], expressions)
            if verdict in ("jump", "goto"):
                if (result := self._run(table, target, self._place.reason)) or verdict == "goto":
                    return result
            elif verdict != "continue":
                return "" if verdict == "return" else verdict
        return ""

    def _rule(self, statements: list[Any], expressions: Expressions) -> Verdict:
        doubt = ""
        for kind, body in _effective(statements):
            try:
                if kind == "match":
                    if not expressions.matches(body):
                        break
                elif kind == "condition":
                    doubt = doubt or body
                elif doubt and not self._choose(replace(self._place, kind="depends", value=doubt[:200])):
                    break
                else:
                    doubt = ""
                    if verdict := self._statement(kind, body, expressions):
                        return verdict
            except NoMatchError:
                break
            except _NOT_UNDERSTOOD as error:
                what = str(error) if isinstance(error, UnknownError) else f"a {kind} statement"
                if kind == "match":
                    doubt = doubt or what
                else:  # its effect is unknown, so there are no paths to compare
                    self._note("depends", what)
        return "continue", ""

    def _statement(self, kind: str, body: Any, expressions: Expressions) -> Verdict | None:
        if kind == "vmap":
            ((kind, body),) = expressions.lookup(body).items()
        if kind in _VERDICTS:
            return kind, body["target"] if body else ""
        body = body or {}
        match kind:
            case "reject":
                return self._reject(body.get("type"), expressions)
            case "mangle":
                self._mangle(body, expressions)
            case "dnat" | "snat" | "masquerade" | "redirect":
                return self._translate(kind, body, expressions)
            case "tproxy":
                self._intercept(body, expressions)
            case "dup":
                self._note(
                    "copy", self._address(expressions.value(body["addr"])) if "dev" not in body else ""
                )
            case "notrack":
                if self._state.ct_state == CT_INVALID:
                    self._state.ct_state = CT_UNTRACKED
            case _:
                raise UnknownError(kind)
        return None

    def _reject(self, kind: str | None, expressions: Expressions) -> Verdict:
        """The kind of the answer implies a protocol check, which nft does not list."""
        expressions.require_family({"icmp": "ip", "icmpv6": "ip6"}.get(kind or ""))
        if kind == "tcp reset" and self._state.packet.protocol != "tcp":
            raise NoMatchError
        return "drop", ""

    def _mangle(self, body: Json, expressions: Expressions) -> None:
        ((kind, key),) = body["key"].items()
        state, value = self._state, expressions.value(body["value"])
        if kind == "payload":
            expressions.value(body["key"])  # ends the rule if the packet lacks this header
            name = _HEADER_FIELDS[key["field"]]
            changed: Any = self._address(value) if key["field"].endswith("addr") else value
            state.packet = replace(state.packet, **{name: changed})
        elif kind == "meta" or state.ct_state == CT_NEW:
            name = _TRACKED[kind, key["key"]]
            setattr(state, name, value & 0xFFFF_FFFF)
            if kind == "meta":
                self._note(name, f"{value:#x}")

    def _translate(self, kind: str, body: Json, expressions: Expressions) -> Verdict:
        expressions.require_family(body.get("family"))
        state, packet = self._state, self._state.packet
        is_source = kind in ("snat", "masquerade")
        address, port = (
            (packet.source, packet.source_port)
            if is_source
            else (packet.destination, packet.destination_port)
        )
        before = address, port
        if isinstance(target := body.get("addr"), dict) and "prefix" in target:
            address = _in_prefix(address, target["prefix"], body)
        elif "addr" in body:
            value = expressions.value(body["addr"])
            value, port = value if isinstance(value, tuple) else (value, port)
            address = self._address(value)
        elif kind == "masquerade":
            address = self._host.address_of(state.oif, state.next_hop)
        elif kind == "redirect":
            address = self._host.address_of(packet.interface, packet.destination)
        if not address:
            return "drop", ""
        if "port" in body and packet.protocol != "icmp":
            port = _port_in(body["port"], port, expressions)
        state.translated_at.add(self._place.hook)
        if (address, port) != before:
            state.ct_status |= CT_SNAT if is_source else CT_DNAT
            state.packet = (
                replace(packet, source=address, source_port=port)
                if is_source
                else replace(packet, destination=address, destination_port=port)
            )
            self._note("snat" if is_source else "dnat", address)
        return "accept", ""

    def _intercept(self, body: Json, expressions: Expressions) -> None:
        expressions.require_family(body.get("family"))
        packet = self._state.packet
        address = (
            self._address(expressions.value(body["addr"]))
            if "addr" in body
            else self._host.address_of(packet.interface, packet.destination)
        )
        port = expressions.value(body.get("port", packet.destination_port))
        if packet.protocol == "icmp" or not self._host.is_listening(packet.protocol, address, port):
            raise NoMatchError
        self._state.is_intercepted = True
        self._note("tproxy", address)

    def _address(self, value: int) -> str:
        return str(IPv4Address(value) if self._state.packet.version == 4 else IPv6Address(value))


def _in_prefix(address: str, prefix: Json, body: Json) -> str:
    """Return an address with another prefix. Without the flag ``netmap``, the kernel selects the rest by a hash."""
    if "netmap" not in body.get("flags", ()):
        raise UnknownError("the selection of an address from a prefix")
    network = ip_network((prefix["addr"], prefix["len"]))
    return str(network[int(ip_address(address)) % network.num_addresses])


def _port_in(ports: Any, port: int, expressions: Expressions) -> int:
    """Return the translated port. The kernel keeps one that is within a range already."""
    if isinstance(ports, dict) and "range" in ports:
        first, last = ports["range"]
        return port if first <= port <= last else int(first)
    return int(expressions.value(ports))


def _effective(statements: list[Any]) -> Iterator[tuple[str, Any]]:
    """Yield kind and body of the statements that can change a packet's path.

    One that only ends the rule for some packets, such as ``limit``, is a ``condition`` with its name as body.
    """
    for statement in statements:
        # For what it cannot write as JSON, nft lists text.
        kind, body = next(iter(statement.items())) if isinstance(statement, dict) else (str(statement), {})
        if kind == "xt" and isinstance(body, dict):
            name = body.get("name", "")
            if body.get("type") == "match":
                if name != "comment":
                    yield "condition", f"the iptables match {name}"
            elif name not in _HARMLESS_TARGETS:
                known = {"REJECT": "reject", "MASQUERADE": "masquerade"}
                yield known.get(name, f"the iptables target {name}"), None
        elif kind in ("limit", "quota", "meter", "ct count") or (kind in ("set", "map") and "stmt" in body):
            yield "condition", kind
        elif kind not in (*_NO_EFFECT, "set", "map") and (kind != "mangle" or _is_tracked(body["key"])):
            yield kind, body


def _is_tracked(target: Json) -> bool:
    """Whether later rules or routes may depend on what a ``mangle`` statement sets."""
    ((kind, key),) = target.items()
    if kind == "payload":
        return "field" not in key or key["field"] in _HEADER_FIELDS
    return (kind, key.get("key")) in _TRACKED
