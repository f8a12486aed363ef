"""Rules that can never match."""

import random
from itertools import product

import pytest

from apps.wan.zones.engine.rules import rules_of
from apps.wan.zones.engine.shadows import Layout, shadows

GROUPS = {"addresses:tills": ("10.1.1.8-10.1.1.15", "pay.example"), "ports:web": ("tcp:80", "tcp:443")}
LAYOUT = Layout(
    {"lan": ("trusted", ["10.1.1.0/24"])}, ["10.0.0.0/8", "172.16.0.0/12"], ["172.30.0.0/24"], GROUPS
)


@pytest.mark.parametrize(
    ("first", "second", "is_hidden"),
    [
        ("allow network:lan to internet", "deny 10.1.1.7 to 198.51.100.0/24 tcp:25", True),
        ("allow zone:trusted to any", "deny network:lan to sites", True),
        ("allow 10.1.1.0/24 to any", "deny network:lan to any", False),
        ("allow any to internet", "deny any to 10.2.0.1", False),
        ("allow any to any", "deny any to gateway", False),
        ("allow any to any", "allow any to peer:acme", False),
        ("allow any to any", "allow any to 172.30.0.7", False),
        ("deny any to any", "allow any to peer:acme", True),
        ("allow addresses:tills to any ports:web", "deny 10.1.1.8/30 to any tcp:443", True),
        ("allow any to addresses:tills", "deny any to host:pay.example", True),
        ("allow any to 10.1.1.0/24", "deny any to addresses:tills", False),
        ("allow any to any tcp udp icmp", "deny any to any", False),
        ("deny any to any during 22:00-06:00", "allow any to any during mon 1:00-2:00", True),
        ("deny any to any during 22:00-06:00", "allow any to any", False),
    ],
)
def test_a_rule_is_hidden_if_an_earlier_one_takes_all_its_traffic(first, second, is_hidden):
    assert shadows(rules_of([first, second]), LAYOUT) == ({1: 0} if is_hidden else {})


def test_it_agrees_with_trying_every_packet():
    dice = random.Random(1)
    parts = [[sorted(dice.choices(range(1, 7), k=2)) for _ in range(3)] for _ in range(150)]
    rules = rules_of(f"deny 10.0.0.{a}-{b} to 10.0.1.{c}-{d} tcp:{e}-{f}" for (a, b), (c, d), (e, f) in parts)
    packets = [set(product(*(range(first, last + 1) for first, last in each))) for each in parts]
    expected = {at: by for at, own in enumerate(packets) for by in reversed(range(at)) if own <= packets[by]}
    assert len(expected) > 20
    assert shadows(rules, LAYOUT) == expected
