"""From what a switch holds to what it shall hold, on a toy switch that does what the specification says."""

from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from apps.chains.engine.openflow.messages import (
    FlowEntry,
    GroupCommand,
    GroupEntry,
    GroupMod,
    GroupType,
)
from apps.chains.engine.openflow.steering import (
    COOKIE_MASK,
    COOKIE_PREFIX,
    GROUP_END,
    GROUP_FIRST,
    flow_add,
    steering_changes,
    steering_held,
)
from apps.chains.engine.openflow.structs import Actions, Bucket, Output, ToGroup, eth_dst
from nfvportal.common.errors import InvalidInputError
from tests.support.examples import examples
from tests.unit.chains.engine.toy_switch import MACS, PORTS, ToySwitch, target

wishes = st.dictionaries(
    st.sampled_from(MACS), st.frozensets(st.sampled_from([port.name for port in PORTS]), min_size=1)
)


@settings(max_examples=examples(50))
@given(st.lists(wishes, max_size=6))
def test_whatever_was_there_what_is_wanted_is_there_afterwards(
    turns: list[dict[str, frozenset[str]]],
) -> None:
    switch = ToySwitch()
    for wanted in turns:
        switch.want(wanted)
        assert steering_held(switch.ours(), switch.groups.values(), PORTS) == wanted
        for mac in MACS:
            names = [f"p{number}" for number in switch.reached(mac)]
            assert sorted(names) == sorted(wanted.get(mac, ()))
        assert len(switch.groups) == len(wanted), "nothing superfluous"
        assert switch.want(wanted) == [], "twice is once"


@settings(max_examples=examples(50))
@given(wishes, wishes, st.data())
def test_entries_that_others_spoilt_are_set_right(
    before: dict[str, frozenset[str]], wanted: dict[str, frozenset[str]], data: st.DataObject
) -> None:
    switch = ToySwitch()
    switch.want(before)
    for key, flow in list(switch.flows.items()):
        spoilt = data.draw(
            st.sampled_from(["not", "gone", "priority", "other group", "group gone", "bucket"])
        )
        if spoilt == "gone":
            del switch.flows[key]
        elif spoilt == "priority":
            del switch.flows[key]
            switch.flows[0, 7, flow.match] = replace(flow, priority=7)
        elif spoilt == "other group":
            first = next(iter(switch.groups))
            switch.flows[key] = replace(flow, instructions=(Actions((ToGroup(first),)),))
        elif spoilt == "group gone":
            switch.do(GroupMod(GroupCommand.DELETE, target(flow)))
        elif spoilt == "bucket" and target(flow) in switch.groups:
            bucket = Bucket((Output(1), Output(2)))
            switch.groups[target(flow)] = GroupEntry(target(flow), GroupType.ALL, (bucket,))
    switch.want(wanted)
    assert steering_held(switch.ours(), switch.groups.values(), PORTS) == wanted
    assert len(switch.flows) == len(switch.groups) == len(wanted)


def test_entries_of_others_stay() -> None:
    switch = ToySwitch()
    foreign = GroupEntry(7, GroupType.ALL, (Bucket((Output(1),)),))
    switch.groups[7] = foreign
    flow = FlowEntry(0, 5, 1, (eth_dst(MACS[0]),), (Actions((ToGroup(7),)),))
    switch.flows[0, 5, flow.match] = flow
    switch.want({MACS[0]: frozenset({"p2", "p3"})})
    assert switch.reached(MACS[0]) == [2, 3], "ours is more important"
    switch.want({})
    assert switch.groups == {7: foreign}
    assert list(switch.flows.values()) == [flow]


def test_members_change_in_place() -> None:
    switch = ToySwitch()
    switch.want({MACS[0]: frozenset({"p2", "p3"})})
    (change,) = switch.want({MACS[0]: frozenset({"p2", "p4"})})
    assert isinstance(change.message, GroupMod)
    assert change.message.command == GroupCommand.MODIFY


def test_what_cannot_be_is_refused() -> None:
    with pytest.raises(InvalidInputError, match="port p9"):
        steering_changes({MACS[0]: {"p9"}}, [], [], PORTS)
    full = [GroupEntry(number, GroupType.ALL, ()) for number in range(GROUP_FIRST, GROUP_END)]
    with pytest.raises(InvalidInputError, match="group IDs"):
        steering_changes({MACS[0]: {"p1"}}, [], full, PORTS)


def test_a_flow_knows_its_address() -> None:
    flow = flow_add(MACS[3], 9)
    assert flow.cookie & COOKIE_MASK == COOKIE_PREFIX
    assert flow.match == (eth_dst(MACS[3]),)
