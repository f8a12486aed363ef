"""A leader's probes, with the test in the place of the switch."""

from contextlib import ExitStack, closing
from types import SimpleNamespace

import pytest

from apps.cluster.agent.raft.switch import SwitchCopies
from apps.cluster.agent.raft.wire import Wire
from apps.cluster.engine.raft.protocol import Role
from tests.device.cluster.agent.raft_bed import KEY, free_names


@pytest.fixture
def wires():
    with ExitStack() as stack:
        yield [stack.enter_context(closing(Wire(name, KEY, 1))) for name in free_names(5)]


def probe_round(switch, wires, copied_to, role=Role.LEADER):
    """Deliver the probes that are under way, copied to some followers, and the responses."""
    leader, *followers = wires
    machine = SimpleNamespace(role=role, name=leader.name, members=tuple(wire.name for wire in wires))
    switch.renew(machine)
    for wire in followers:
        try:
            probe = wire.socket.recv(2048)
        except BlockingIOError:
            continue
        for receiver in copied_to or [wire]:
            assert receiver.take(probe, leader.name) is None
    for _ in range(3):  # the first responses also make the members greet each other
        assert [wire.receive() for wire in wires] == [[]] * 5


def test_entries_are_sent_once_only_to_followers_that_a_probe_has_reached(wires):
    switch, names = SwitchCopies(wires[0], is_on=True), [wire.name for wire in wires]

    def reached(copied_to, **options):
        for _ in range(3):
            probe_round(switch, wires, copied_to, **options)
        return list(switch.reach(names[1:]))

    assert reached(wires[1:]) == names[1:]
    assert not switch.reach(names[2:]), "the switch would also copy to a follower that needs other entries"
    assert reached(wires[1:4]) == names[1:4]
    assert reached([]) == []
    assert reached(wires[1:], role=Role.FOLLOWER) == []
    switch.is_on = False
    assert reached(wires[1:]) == []
