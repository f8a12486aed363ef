"""A drill in a real kernel: one link of one site pair, and never for good."""

import time

from apps.wan.formats.gateway_spec import parse_pair_spec
from apps.wan.formats.pair_spec import PairSpec
from apps.wan.pairs.agent.failover_tests.link_cuts import TABLE, LinkCuts
from nfvportal.datapath.linux.nftables import has_table
from tests.device.in_namespace import in_namespace, ip
from tests.device.wan.agent.copied_packets import datagram, numbers, state_of, wire
from tests.support.waiting import wait_until
from tests.unit.wan.agent.specs import GATEWAY, add_lan, add_wan_wires

WELL = {12: state_of(fiber=("up", 3), dsl=("up", 3))}


def drilled(duration_s: int, left_s: int) -> list[PairSpec]:
    drill = {"link": "fiber", "until_s": time.time() + left_s, "duration_s": duration_s}
    return [parse_pair_spec({**GATEWAY, "drill": drill}, 12, "b1")]


def passing() -> list[int]:
    """Return which arrive: 1 from the other site by the fibre, 2 from a stranger by it, 3 by the other link."""
    with wire("lan0") as lan:
        for number, (name, source) in enumerate(
            (("wan1", "10.2.0.7"), ("wan1", "10.3.0.7"), ("wan2", "10.2.0.7")), 1
        ):
            with wire(name) as end:
                end.send(datagram(name, source, "10.1.1.10", 9, number))
        return sorted(numbers(lan))


@in_namespace
def test_a_drill_ends_with_the_last_other_link_or_by_itself() -> None:
    add_lan()
    add_wan_wires()
    ip("neighbour replace 10.1.1.10 lladdr 02:00:00:00:00:02 dev lan0")
    drills, pairs = LinkCuts(), drilled(600, 600)
    drills.reconcile(pairs, WELL)
    wait_until(lambda: passing() == [2, 3], "the link is cut")
    drills.reconcile(pairs, {12: state_of(fiber=("down", 3), dsl=("unknown", 3))})
    drills.reconcile(pairs, WELL)
    assert passing() == [1, 2, 3]
    drills.reconcile(drilled(600, -1), WELL)
    assert not has_table(TABLE), "one that was heard of too late"
    drills.reconcile(drilled(1, 86_400), WELL)  # a wrong clock, and then the agent dies
    assert has_table(TABLE)
    wait_until(lambda: passing() == [1, 2, 3], "the kernel has ended it")
