"""The OpenFlow driver against a simulated switch that reorders messages between barriers. Open vSwitch never does."""

import asyncio
import tempfile

import pytest

from apps.chains.agent.switch.openflow import OpenFlow
from apps.chains.engine.openflow import messages as of
from apps.chains.engine.openflow.steering import steering_held
from nfvportal.common.errors import InvalidInputError
from tests.support import openflow_peer
from tests.unit.chains.engine.toy_switch import MACS, PORTS, ToySwitch, target

BAD_OUT_GROUP, OUT_OF_GROUPS, BAD_TYPE = of.Error(2, 9), of.Error(6, 3), of.Error(1, 1)


class ReorderingSwitch(ToySwitch):
    """Executes the modifications before each barrier in reverse order; ``faults`` lists what that broke."""

    def __init__(self, groups_max: int = 100, barrier_reply: of.Message | None = None) -> None:
        super().__init__()
        self.groups_max, self.barrier_reply = groups_max, barrier_reply or of.BarrierReply()
        self.faults: list[str] = []

    def execute(self, message: of.FlowMod | of.GroupMod) -> of.Error | None:
        if isinstance(message, of.FlowMod):
            if message.command == of.FLOW_ADD and target(message) not in self.groups:  # type: ignore[arg-type]
                self.faults.append("flow added without its group")
                return BAD_OUT_GROUP
        elif message.command == of.GroupCommand.ADD and len(self.groups) >= self.groups_max:
            return OUT_OF_GROUPS
        elif message.command == of.GroupCommand.DELETE and message.group in map(target, self.flows.values()):
            self.faults.append("group deleted while in use")
        self.do(message)
        return None

    def reply(self, request: of.Message) -> of.Message:
        return {
            of.Hello: of.Hello(frozenset({of.VERSION})),
            of.FlowStatsRequest: of.FlowStatsReply(tuple(self.ours())),
            of.GroupDescRequest: of.GroupDescReply(tuple(self.groups.values())),
            of.PortDescRequest: of.PortDescReply(PORTS),
            of.BarrierRequest: self.barrier_reply,
        }[type(request)]

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        pending: list[tuple[int, of.FlowMod | of.GroupMod]] = []
        while first := await reader.read(1):
            head = first + await reader.readexactly(3)
            xid, message = openflow_peer.decode(head + await reader.readexactly(int.from_bytes(head[2:]) - 4))
            if isinstance(message, of.FlowMod | of.GroupMod):
                pending.append((xid, message))
                continue
            while pending and isinstance(message, of.BarrierRequest):
                number, modification = pending.pop()
                if error := self.execute(modification):
                    writer.write(openflow_peer.encode(error, number))
            writer.write(openflow_peer.encode(self.reply(message), xid))
        writer.close()

    def apply(self, *macs: str) -> None:
        """Let the driver install these group addresses, and check the result."""
        wanted = dict.fromkeys(macs, frozenset({"p1", "p2"}))

        async def run(path: str) -> None:
            async with await asyncio.start_unix_server(self.serve, path):
                await OpenFlow(f"unix:{path}").apply(wanted)

        with tempfile.TemporaryDirectory(prefix="nfvovs-") as name:
            asyncio.run(run(f"{name}/switch"))
        assert steering_held(self.ours(), self.groups.values(), PORTS) == wanted


def test_a_group_exists_before_its_flow() -> None:
    switch = ReorderingSwitch()
    switch.apply(*MACS[:3])
    assert switch.faults == []


def test_a_flow_is_deleted_before_its_group() -> None:
    switch = ReorderingSwitch()
    switch.want(dict.fromkeys(MACS[:3], frozenset({"p1", "p2"})))
    switch.apply(MACS[0])
    assert (switch.faults, len(switch.groups)) == ([], 1)


def test_a_rejected_group_gets_no_flow_and_a_retry_uses_the_freed_space() -> None:
    switch = ReorderingSwitch(groups_max=1)
    switch.want({MACS[0]: frozenset({"p1"})})
    with pytest.raises(InvalidInputError, match=f"groups.{MACS[1]}: .*OUT_OF_GROUPS"):
        switch.apply(MACS[1])
    switch.apply(MACS[1])
    assert switch.faults == []


def test_a_rejected_barrier_is_reported() -> None:
    with pytest.raises(InvalidInputError, match="BAD_REQUEST"):
        ReorderingSwitch(barrier_reply=BAD_TYPE).apply(MACS[0])
