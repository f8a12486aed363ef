"""Reservations between real gateways, while best effort saturates all three links."""

from contextlib import ExitStack

import pytest

from apps.wan.reservations.engine.delay_histogram import merged, percentile_ms
from tests.bed.wan_specs import ROLE
from tests.device.wan.agent.branch import gateway_spec, running_branch
from tests.device.wan.agent.reserved_load import node_sockets, offer, reservation

CONTROL, VIDEO, BULK, PINNED = 1, 2, 3, 4
RESERVATIONS = [
    reservation(CONTROL, 2, ["fiber", "dsl"], queue_ms=5),
    reservation(VIDEO, 12, ["fiber", "dsl"], max_up_bps=12 * 10**6, max_down_bps=12 * 10**6),
    reservation(BULK, 25, ["fiber", "dsl"], down_bps=20 * 10**6),
    reservation(PINNED, 2, ["fiber"], requires_encryption=True),
]
# Flow -> its virtual subnet and offered Mbit/s. Subnets 1 to 3 are on fiber, DSL and LTE.
LOAD = {
    CONTROL: (1, 1.5),
    VIDEO: (2, 15),
    BULK: (1, 28),
    PINNED: (3, 2),
    11: (1, 35),
    12: (2, 22),
    13: (3, 10),
}
MULTIPLIER = 10


def configure(branch, **entries):
    branch.configure(lambda side: gateway_spec(side, MULTIPLIER) | entries)


def history(journal, column, number):
    return [row[column] for row in journal.rows(ROLE, column) if row.get("reservation") == number]


def reported(journal, column):
    numbers = (each["number"] for each in RESERVATIONS)
    return {number: value for number in numbers for value in history(journal, column, number)}


def measure(branch, direction, duration_s=1.0):
    near = node_sockets(branch.lab, "branch-host", [(f"10.1.{subnet}.10", 0) for subnet, _ in LOAD.values()])
    far = node_sockets(branch.lab, "hq-server", [("10.2.0.10", 7000 + number) for number in LOAD])
    sides = (near, far) if direction == "up" else (far, near)
    with ExitStack() as stack:
        flows = {
            number: (*map(stack.enter_context, ends), LOAD[number][1])
            for number, *ends in zip(LOAD, *sides, strict=True)
        }
        return offer(flows, duration_s)


def expect_rates(branch, direction, wanted):
    """A busy machine may spoil a measurement, so this takes up to ten."""
    for _ in range(10):
        received = measure(branch, direction)
        rates = {number: received[number].mbps for number in wanted}
        if rates == pytest.approx(wanted, rel=0.1):
            return received
    raise AssertionError(f"{direction}: {rates} instead of {wanted}")


def test_guarantees_hold_under_load_and_degrade_by_priority():
    with running_branch(MULTIPLIER) as branch:
        journal = branch.journals["gw-a"]
        configure(branch, reservations=RESERVATIONS)
        branch.wait_both(lambda each: set(reported(each, "problem").values()) == {""}, "all are applied")
        whole = {CONTROL: 1.5, VIDEO: 12, BULK: 25, PINNED: 2}
        for direction, wanted in (("up", whole), ("down", whole | {BULK: 20})):
            received = expect_rates(branch, direction, wanted)
            assert received[CONTROL].median_ms < received[11].median_ms / 2
        branch.wait_both(lambda each: any(history(each, "dropped_count", VIDEO)), "drops are reported")
        control, video = (
            merged(filter(None, history(journal, "histogram", each))) for each in (CONTROL, VIDEO)
        )
        assert 10 <= percentile_ms(control, 50) < percentile_ms(video, 90) / 2

        branch.lab.fault("fiber", "blackhole")
        for direction in ("up", "down"):
            expect_rates(branch, direction, whole | {BULK: 4.2, PINNED: 0})
        granted = {CONTROL: 2e6, VIDEO: 12e6, BULK: 4e6, PINNED: 0}
        branch.wait_both(lambda each: reported(each, "granted_bps") == granted, "the lowest are degraded")
        branch.lab.clear("fiber")
        expect_rates(branch, "up", whole)

        configure(branch, released=list(whole))
        branch.wait_both(lambda each: set(reported(each, "revision").values()) == {0}, "all are removed")
        for gateway in branch.journals:
            assert "htb" not in branch.output(gateway, "tc qdisc show")
            assert "reservations" not in branch.output(gateway, "nft list tables")
            assert "fwmark" not in branch.output(gateway, "ip rule")
        assert not journal.news("wan.state_repaired")
        assert any(measure(branch, "up")[VIDEO].mbps < 0.9 * 12 for _ in range(10)), "the load is too light"
