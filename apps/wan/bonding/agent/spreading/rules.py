"""The nftables rules that give each flow a link, and keep it there.

The branch chooses at a flow's first packet, from the map ``CHOICES``. The headquarters sends its side of the flow over
the link that the branch's side came by, which it finds in ``ARRIVALS``. Either remembers the mark in a dynamic map.
"""

import struct
from collections.abc import Collection, Iterator
from typing import Final

from apps.wan.formats.pair_spec import PairSpec
from apps.wan.lan.engine.values import is_proxy_subnet
from apps.wan.qos.engine.traffic_classes import CLASSES, VOICE, parse_match
from apps.wan.shared.agent.nft import matches_of
from apps.wan.shared.engine.addresses import of_version
from nfvportal.datapath.linux.nftables import BALANCING_CHAINS, FAMILIES, chain, listed, quoted
from nfvportal.datapath.linux.numbers import FLOW_SPREADING

TABLE: Final = "nfvportal_wan_spreading"
CHOICES, ARRIVALS = "choices", "arrivals"
# Flows that begin together take turns in these slots. The one after them is for a flow that begins alone.
SLOT_COUNT: Final = 16
_ALONE: Final = "limit rate 4/second burst 2 packets"
_CALLS: Final = tuple(parse_match("", text) for each in CLASSES if each.name == VOICE for text in each.match)


def choice_key(pair: PairSpec, slot: int) -> bytes:
    """Return a key of ``CHOICES``."""
    return struct.pack("=I", _first_slot(pair) + slot)


def arrival_key(pair: PairSpec, interface: str) -> bytes:
    """Return a key of ``ARRIVALS``."""
    return struct.pack("=16sI", interface.encode(), pair.number)


def last_resorts(pair: PairSpec) -> set[str]:
    """Return the links that unclassified traffic avoids."""
    return {name for each in pair.classes if not each.match for name in each.avoids}


def versions_of(pair: PairSpec) -> list[int]:
    """Return the IP versions in which a pair has hosts, and routes over several links."""
    return [version for version in FAMILIES if len(pair.carriers(version)) > 1 and _hosts(pair, version)]


def rules_text(pairs: Collection[PairSpec]) -> str:
    """Return the tables for the pairs that spread their flows."""
    by_version = {version: [pair for pair in pairs if version in versions_of(pair)] for version in FAMILIES}
    return "\n".join(line for version, own in by_version.items() if own for line in _table(own, version))


def _first_slot(pair: PairSpec) -> int:
    return pair.number * 2 * SLOT_COUNT


def _hosts(pair: PairSpec, version: int) -> list[str]:
    """Return the subnets of ordinary hosts, apart from those that prefer another link than the default subnet."""
    home = pair.home.get(pair.default_subnet(version) or 0)
    own = (pair.subnets[index] for index in sorted(pair.single_path) if pair.home.get(index) == home)
    return [prefix for prefix in of_version(version, own) if not is_proxy_subnet(prefix)]


def _exceptions(pair: PairSpec, version: int) -> tuple[str, ...]:
    """Return the rules for what stays: calls, interactive traffic, and classes that are steered."""
    matches = [*_CALLS]
    for each in pair.classes:
        if each.name in (VOICE, "interactive") or each.avoids or each.has_thresholds:
            matches += each.match
    # A new text replaces the table, so that the flows on a link that has become a last resort choose again.
    avoided = " ".join(sorted(last_resorts(pair)))[:100]
    return (
        *(f"{match} return" for match in matches_of(matches, version)),
        f'meta mark != 0 return comment "without {avoided}"' if avoided else "",
    )


def _flow_map(name: str) -> str:
    """nft 1.0 corrupts a key of more than 16 bytes when a rule adds it to a map, so a flow is its conntrack ID."""
    return f"map {name} {{\ntypeof ct id : meta mark; size 262144; flags dynamic, timeout; timeout 1m\n}}"


def _remember(flows: str) -> str:
    return f"update @{flows} {{ ct id : meta mark }}"


def _follow(flows: str) -> str:
    return f"meta mark set ct id map @{flows} {_remember(flows)} accept"


def _branch(pair: PairSpec, version: int) -> tuple[list[str], list[str]]:
    """Return the maps and chains of a branch's pair, and the rules that lead there."""
    flows, first = f"flows{pair.number}", _first_slot(pair)
    choose = chain(
        f"choose{pair.number}",
        "",
        *_exceptions(pair, version),
        _follow(flows),
        f"meta mark set numgen inc mod {SLOT_COUNT} offset {first}",
        f"{_ALONE} meta mark set {first + SLOT_COUNT}",
        f"meta mark set meta mark map @{CHOICES} {_remember(flows)} accept",
        "meta mark set 0",
    )
    hosts, links = listed(_hosts(pair, version)), quoted(link.interface for link in pair.links)
    rule = f"{FAMILIES[version]} saddr {hosts} fib daddr oifname {links} jump choose{pair.number}"
    return [_flow_map(flows), choose], [rule]


def _headquarters(pairs: Collection[PairSpec], version: int) -> tuple[list[str], list[str]]:
    """The same for all pairs of a headquarters. A flow between two branches has a link for each direction."""
    ip, exceptions = FAMILIES[version], {pair.number: _exceptions(pair, version) for pair in pairs}
    chains = {each: f"send{at}" for at, each in enumerate(dict.fromkeys(exceptions.values()))}
    owners = {prefix: pair.number for pair in pairs for prefix in _hosts(pair, version)}
    numbers = listed(f"{prefix} : {number}" for prefix, number in owners.items())
    learn = chain(
        "learn",
        "",
        f"ct direction original meta mark set iifname . meta mark map @{ARRIVALS} {_remember('replies')}",
        # Not UDP that began here: it may be under way at full rate, and would be reordered.
        f"ct direction reply meta l4proto tcp meta mark set iifname . meta mark map @{ARRIVALS} "
        + _remember("requests"),
        "meta mark set 0",
    )
    follow = f"ct direction reply {_follow('replies')}", f"ct direction original {_follow('requests')}"
    sends = [chain(name, "", *each, *follow) for each, name in chains.items()]
    targets = listed(f"{prefix} : jump {chains[exceptions[number]]}" for prefix, number in owners.items())
    rules = [f"meta mark set {ip} saddr map {numbers} jump learn", f"{ip} daddr vmap {targets}"]
    return [_flow_map("replies"), _flow_map("requests"), learn, *sends], rules


def _table(pairs: Collection[PairSpec], version: int) -> Iterator[str]:
    served = [pair for pair in pairs if pair.side == "b"]
    parts = [_branch(pair, version) for pair in pairs if pair.side == "a"]
    parts += [_headquarters(served, version)] if served else []
    yield f"table {FAMILIES[version]} {TABLE} {{"
    yield f"map {CHOICES} {{\ntype mark : mark\n}}\nmap {ARRIVALS} {{\ntype ifname . mark : mark\n}}"
    yield from (text for objects, _ in parts for text in objects)
    yield chain(
        f"{BALANCING_CHAINS}flows",
        FLOW_SPREADING,
        "meta mark != 0 accept",
        "meta l4proto != { tcp, udp } accept",
        "tcp option mptcp exists accept",
        "th dport { 53, 123 } accept",
        "th sport { 53, 123 } accept",
        "ct state { invalid, untracked } accept",
        *(rule for _, rules in parts for rule in rules),
    )
    yield "}"
