"""Who takes a packet that several chains match: compared with asking every packet of a small world."""

import itertools
import random
from dataclasses import replace
from functools import cache
from ipaddress import ip_address, ip_network
from typing import Any

from apps.chains.engine.analysis.overlap import Rewriting, Rule, ports_shared
from apps.chains.engine.analysis.stack import Stack
from apps.chains.engine.nfs.nat import Nat

PREFIXES = ("10.0.0.0/8", "10.1.0.0/16", "10.1.2.0/24", "192.0.2.0/24", "2001:db8::/32", "2001:db8:1::/48")
# One address that only this prefix holds, for each; an address of no prefix.
ADDRESSES = (
    "10.9.0.1",
    "10.1.9.1",
    "10.1.2.1",
    "192.0.2.1",
    "2001:db8:9::1",
    "2001:db8:1::1",
    "8.8.8.8",
    "2a00::1",
)
PORTS = {"tcp": (80, 443, 9), "udp": (80, 443, 9), "icmp": (0,)}
PACKETS = [
    (src, dst, proto, port)
    for src, dst in itertools.product(ADDRESSES, repeat=2)
    if (":" in src) == (":" in dst)
    for proto, ports in PORTS.items()
    for port in ports
]


def random_rule(rng: random.Random, path: int) -> Rule:
    match: dict[str, Any] = {side: rng.choice(PREFIXES) for side in ("src", "dst") if rng.random() < 0.4}
    if len({":" in prefix for prefix in match.values()}) > 1:
        del match["dst"]
    if rng.random() < 0.4:
        match["proto"] = rng.choice(list(PORTS))
        if match["proto"] != "icmp" and rng.random() < 0.6:
            match["dst_port"] = sorted(rng.sample((80, 443), rng.randint(1, 2)))
    return Rule(f"chain-{path}", match, rng.choice((0, 0, 5)), path)


@cache
def fitting(name: str, value: Any) -> frozenset[int]:
    """Return the numbers of the packets that one condition lets pass."""
    place = ("src", "dst", "proto", "dst_port").index(name)
    if place < 2:
        return frozenset(n for n, one in enumerate(PACKETS) if ip_address(one[place]) in ip_network(value))
    values = value if name == "dst_port" else (value,)
    return frozenset(n for n, one in enumerate(PACKETS) if one[place] in values)


def taken(rule: Rule) -> frozenset[int]:
    """Return the numbers of the packets that a rule matches."""
    fields = (
        fitting(name, tuple(value) if name == "dst_port" else value) for name, value in rule.match.items()
    )
    return frozenset(range(len(PACKETS))).intersection(*fields)


def test_rules_meet_and_cover_each_other_exactly_as_their_packets_do() -> None:
    rng = random.Random(1)
    seen = {True: 0, False: 0}
    for _ in range(1500):
        one, other = random_rule(rng, 1), random_rule(rng, 2)
        mine, theirs = taken(one), taken(other)
        assert one.meets(other) == other.meets(one) == bool(mine & theirs), (one, other)
        assert one.covers(other) == (theirs <= mine), (one, other)
        seen[one.covers(other)] += 1
    assert min(seen.values()) > 100


def test_the_highest_priority_goes_first_then_the_most_specific_then_the_oldest() -> None:
    wide, narrow = Rule("wide", {}, 0, 1), Rule("narrow", {"src": "10.0.0.0/8"}, 0, 2)
    urgent, young = Rule("urgent", {}, 1, 3), Rule("young", {}, 0, 4)
    ranked = sorted((young, wide, narrow, urgent), key=lambda rule: rule.rank)
    assert [rule.chain for rule in ranked] == ["urgent", "narrow", "wide", "young"]


def names(rules):
    return [rule.chain for rule in rules]


def test_chains_that_rewrite_come_late_whatever_their_priority() -> None:
    rules = [
        Rule("slice", {}, 50, 1, is_managed=True),
        Rule("nat", {}, 9, 2, rewrites=Rewriting.ADDRESSES),
        Rule("cache", {}, 5, 3, rewrites=Rewriting.CONNECTIONS),
        Rule("ips", {}, -1, 4),
    ]
    assert names(Stack(rules).rules) == ["ips", "cache", "nat", "slice"]


def test_two_translations_conflict_unless_one_skips_the_other_and_then_it_follows() -> None:
    general = Rule("general", {}, 0, 1, rewrites=Rewriting.ADDRESSES)
    guests = replace(general, chain="guests", match={"src": "10.2.0.0/24"})
    assert [names(pair) for pair in Stack([general, guests]).conflicts()] == [["guests", "general"]]
    stack = Stack([general, replace(guests, skips=["general"])])
    assert (names(stack.rules), list(stack.conflicts())) == (["general", "guests"], [])


def test_a_skip_also_names_the_copies_of_a_chain_and_is_void_in_a_cycle() -> None:
    one, two = (
        Rule("one", {}, 0, 1, skips=["origin"]),
        Rule("two", {}, 0, 2, skips=["three"], copy_of="origin"),
    )
    three = Rule("three", {}, 0, 3)
    stack = Stack([one, two, three])
    assert [names(stack.skipped_by(rule)) for rule in stack.rules] == [["two"], ["three"], []]
    stack = Stack([one, two, replace(three, skips=["one"])])
    assert [stack.skipped_by(rule) for rule in stack.rules] == [[], [], []]


def test_no_two_address_translations_hand_out_one_port() -> None:
    """Compared with all ports that each hands out."""
    rng, seen = random.Random(2), set()
    for _ in range(300):
        pools = [
            (f"203.0.113.{rng.randrange(2)}", low := rng.randrange(1, 9), rng.randrange(low, 9))
            for _ in "abc"
        ]
        a, b, c = (
            Nat({"inside": "10.0.0.0/8", "public": public, "port_low": low, "port_high": high})
            for public, low, high in pools
        )
        ends = [{(public, port) for port in range(low, high + 1)} for public, low, high in pools]
        told = ports_shared({"a": a, "b": b}, {"c": c})
        assert [words[:7] for words in told] == [
            f"{one} and {other}"
            for one, other in ("ab", "ac", "bc")
            if ends["abc".index(one)] & ends["abc".index(other)]
        ]
        seen.add(len(told))
    assert seen == {0, 1, 2, 3}
