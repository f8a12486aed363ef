"""Datagrams on two links at once, in a real kernel: both copies leave, one arrives."""

import contextlib
import socket
from contextlib import ExitStack
from typing import Any

import pytest

from apps.wan.formats.gateway_spec import parse_pair_spec
from apps.wan.formats.pair_spec import PairSpec
from apps.wan.pairs.agent.links.rerouter import Rerouter
from apps.wan.qos.agent.duplication import PacketDuplication, numbering, second_links
from tests.device.in_namespace import in_namespace, ip
from tests.device.wan.agent.copied_packets import datagram, numbers, state_of, wire
from tests.unit.wan.agent.specs import CLASSES, GATEWAY, add_lan, add_wan_wires, changed


def copied_pair(copies: str = "always", side: str = "a") -> PairSpec:
    """Return a site pair whose calls travel twice."""
    spec = {
        **changed(GATEWAY, ("side",), side),
        "classes": changed({"of": CLASSES}, ("of", 0, "copies"), copies)["of"],
    }
    return parse_pair_spec(spec, 12, "b1-hq")


def reconcile(pair: PairSpec) -> None:
    """Copy the calls of a pair; skip where the kernel lets nobody change packets."""
    if not numbering():
        pytest.skip("in a user namespace this kernel lets nobody change packets")
    PacketDuplication().reconcile([pair], {})


@in_namespace
def test_calls_leave_on_both_links_with_one_number() -> None:
    add_wan_wires()
    add_lan()
    for name, peer in (("wan1", "192.0.2.2"), ("wan2", "192.0.2.6")):
        ip(f"neighbour replace {peer} lladdr 02:00:00:00:00:02 dev {name}")
    pair = copied_pair()
    rerouter = Rerouter()
    rerouter.adopt(pair, {1: "fiber", 2: "dsl"})
    rerouter.reconcile()
    reconcile(pair)
    with ExitStack() as stack:
        lan, one, two = (stack.enter_context(wire(name)) for name in ("lan0", "wan1", "wan2"))
        for port in (5060, 5060, 9):
            lan.send(datagram("lan0", "10.1.1.10", "10.2.0.10", port))
        sent, again = numbers(one), numbers(two)
    assert len(sent) == 3, "what is no call leaves once"
    assert again == sent[:2]
    assert len(set(again)) == 2
    assert 0 not in again


@in_namespace
@pytest.mark.parametrize("side", ["a", "b"])
def test_what_comes_twice_is_delivered_once(side: str) -> None:
    add_wan_wires()
    add_lan()
    ip("address add 10.2.0.1/24 dev lan0")
    source, target = ("10.2.0.10", "10.1.1.1") if side == "a" else ("10.1.1.10", "10.2.0.1")
    reconcile(copied_pair(side=side))
    with (
        wire("wan1") as one,
        wire("wan2") as two,
        socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as call,
    ):
        call.bind((target, 5060))
        call.settimeout(0.2)
        for number in (1, 2, 0, 0):
            one.send(datagram("wan1", source, target, 5060, number))
            two.send(datagram("wan2", source, target, 5060, number))
        count = 0
        with contextlib.suppress(TimeoutError):
            while call.recv(100):
                count += 1
    assert count == 2 + 4, "those without a number are not ours"


@pytest.mark.parametrize(
    ("copies", "state", "ways"),
    [
        ("always", {"fiber": ("up", 3), "dsl": ("up", 3)}, {"fiber": "dsl", "dsl": "fiber"}),
        ("doubtful", {"fiber": ("up", 3), "dsl": ("up", 3)}, {}),
        ("doubtful", {"fiber": ("up", 9), "dsl": ("up", 3)}, {"fiber": "dsl"}),
        ("doubtful", {"fiber": ("up", 3), "dsl": ("down", 3)}, {"dsl": "fiber"}),
    ],
)
def test_copies_go_by_the_best_other_link(copies: str, state: Any, ways: dict[str, str]) -> None:
    found = second_links(copied_pair(copies), state_of(**state))
    assert {link.name: second.name for link, second in found.items()} == ways
