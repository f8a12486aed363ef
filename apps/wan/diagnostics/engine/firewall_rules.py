"""Turns the output of ``nft --json`` and ``iptables-save`` into the tables of ``firewall.py``.

Source: libnftables-json(5) and iptables-extensions(8).
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

from apps.wan.diagnostics.engine.firewall import UNKNOWN, Match, Rule, Table, Value, range_of

# A program behind a queue is presumed to accept.
VERDICTS: Final = {
    **dict.fromkeys(("accept", "queue", "nfqueue"), "accept"),
    **dict.fromkeys(("drop", "reject"), "drop"),
    **dict.fromkeys(("masquerade", "snat"), "nat"),
    "return": "return",
}
NFT_FIELDS: Final = {
    "iifname": "iif",
    "oifname": "oif",
    "nfproto": "family",
    "l4proto": "protocol",
    "nexthdr": "protocol",
}
NFT_WITHOUT_EFFECT: Final = frozenset({"counter", "log", "mangle", "flow", "continue"})
IPTABLES_FIELDS: Final = {
    "-i": "iif",
    "-o": "oif",
    "-s": "saddr",
    "-d": "daddr",
    "-p": "protocol",
    "--dport": "dport",
    "--dports": "dport",
    "--state": "state",
    "--ctstate": "state",
}
IPTABLES_MODULES: Final = frozenset({"tcp", "udp", "multiport", "state", "conntrack", "comment"})
_WORD: Final = re.compile(r'"(?:\\.|[^"\\])*"|\S+')


def nft_table(family: str, name: str, objects: Iterable[Mapping[str, Any]]) -> Table:
    """Return a table from the objects that ``nft --json list table`` prints."""
    table = Table("nft", family, name)
    items = [item for each in objects for item in each.items()]
    sets = {f"@{item['name']}": item.get("elem", []) for kind, item in items if kind in ("set", "map")}
    for kind, item in items:
        if kind == "chain" and "hook" in item:
            table.hooks[item["name"]] = item["hook"], item.get("policy", "accept")
        elif kind == "rule":
            rules = table.chains.setdefault(item["chain"], [])
            try:
                rules.extend(_nft_rules(item["expr"], sets, ()))
            except (ValueError, LookupError, TypeError, AttributeError):  # syntax of another nft release
                rules.append(Rule((UNKNOWN,), "accept"))
    return table


def _nft_rules(
    statements: Sequence[Any], sets: Mapping[str, Any], matches: tuple[Match, ...]
) -> Iterator[Rule]:
    """Yield a rule, or one for each element of its verdict map."""
    for statement in statements:
        ((kind, body),) = statement.items()
        if kind == "match":
            matches += tuple(_nft_matches(body["left"], body["op"], _elements(body["right"], sets)))
        elif kind == "vmap":
            for key, verdict in _elements(body["data"], sets):
                yield from _nft_rules([verdict], sets, (*matches, *_nft_matches(body["key"], "==", [key])))
        elif kind in ("jump", "goto"):
            yield Rule(matches, kind, body["target"])
        elif kind in VERDICTS:
            yield Rule(matches, VERDICTS[kind])
        elif kind not in NFT_WITHOUT_EFFECT:
            matches += (UNKNOWN,)


def _elements(value: Any, sets: Mapping[str, Any]) -> list[Any]:
    if isinstance(value, str) and value.startswith("@"):
        value = sets[value]
    elif isinstance(value, dict):
        value = value.get("set", value)
    return value if isinstance(value, list) else [value]


def _nft_matches(left: Mapping[str, Any], operator: str, elements: Sequence[Any]) -> Iterator[Match]:
    ((kind, body),) = left.items()
    name = ""
    if kind == "payload" and (header := body.get("protocol")):
        name = body["field"] if header in ("ip", "ip6", "tcp", "udp", "th") else ""
        if header not in ("th", "ether", "vlan"):  # nft omits the implied match on the header
            yield Match("family" if header in ("ip", "ip6") else "protocol", (header,))
    elif kind == "meta":
        name = "family" if body["key"] == "protocol" else body["key"]
    elif kind == "ct" and (body["key"] == "state" or list(elements) == ["dnat"]):
        name = body["key"]
    field = NFT_FIELDS.get(name, name) if operator in ("==", "!=", "in") else ""
    try:
        yield Match(field, tuple(_nft_value(field, each) for each in elements), operator == "!=")
    except (ValueError, LookupError, TypeError):
        yield UNKNOWN


def _nft_value(field: str, value: Any) -> Value:
    if not isinstance(value, dict):
        return _value(field, str(value))
    if "elem" in value:
        return _nft_value(field, value["elem"]["val"])
    if "prefix" in value:
        return range_of("{addr}/{len}".format_map(value["prefix"]))
    first, last = (_range(field, str(end)) for end in value["range"])
    return first[0], last[1]


def _value(field: str, text: str) -> Value:
    if field in ("saddr", "daddr", "dport"):
        return _range(field, text)
    if field in ("iif", "oif"):
        return re.sub(r"\+$", "*", text)
    return {"ipv4": "ip", "ipv6": "ip6", "6": "tcp", "17": "udp"}.get(text, text.lower())


def _range(field: str, text: str) -> tuple[int, int]:
    if field != "dport":
        return range_of(text)
    first, _, last = text.partition(":")
    return int(first), int(last or first)


def iptables_tables(program: str, family: str, text: str) -> list[Table]:
    """Return the tables that ``iptables-save`` or one of its variants printed."""
    tables: list[Table] = []
    for line in text.splitlines():
        words = _WORD.findall(line)
        if line.startswith("*"):
            tables.append(Table(program, family, line[1:]))
        elif line.startswith(":"):
            chain, policy = words[0][1:], words[1]
            tables[-1].chains[chain] = []
            if policy != "-":
                tables[-1].hooks[chain] = chain.lower(), policy.lower()
        elif line.startswith("-A ") and (rule := _iptables_rule(iter(words[2:]), tables[-1])):
            tables[-1].chains[words[1]].append(rule)
    return tables


def _iptables_rule(words: Iterator[str], table: Table) -> Rule | None:
    """Return a rule; ``None`` if it has no verdict."""
    matches: list[Match] = []
    is_negated = False
    for word in words:
        if word in ("-j", "-g"):
            target = next(words, "")
            if target in table.chains:
                return Rule(tuple(matches), "jump" if word == "-j" else "goto", target)
            return Rule(tuple(matches), VERDICTS[target.lower()]) if target.lower() in VERDICTS else None
        if field := IPTABLES_FIELDS.get(word):
            try:
                values = tuple(_value(field, text) for text in next(words, "").split(","))
                matches.append(Match(field, values, is_negated))
            except ValueError:  # such as a netmask with holes
                matches.append(UNKNOWN)
        elif word == "--comment":
            next(words, "")
        elif word != "!" and not (word == "-m" and next(words, "") in IPTABLES_MODULES):
            matches.append(UNKNOWN)
        is_negated = word == "!"
    return None
