"""A model of an OpenFlow switch."""

from apps.chains.engine.openflow.messages import (
    FLOW_ADD,
    FlowEntry,
    FlowMod,
    GroupCommand,
    GroupEntry,
    GroupMod,
)
from apps.chains.engine.openflow.steering import COOKIE_MASK, COOKIE_PREFIX, Change, steering_changes
from apps.chains.engine.openflow.structs import Actions, Port, ToGroup, eth_dst

PORTS = tuple(Port(number, bytes(6), f"p{number}") for number in range(1, 6))
MACS = [f"03:00:00:00:01:0{digit}" for digit in range(5)]


class ToySwitch:
    """Flow table and group table, by the book (6.4, 6.5)."""

    def __init__(self) -> None:
        self.flows: dict[tuple[int, int, object], FlowEntry] = {}
        self.groups: dict[int, GroupEntry] = {}

    def ours(self) -> list[FlowEntry]:
        return [flow for flow in self.flows.values() if flow.cookie & COOKIE_MASK == COOKIE_PREFIX]

    def do(self, message: FlowMod | GroupMod) -> None:
        if isinstance(message, GroupMod):
            self._group(message)
            return
        key = (message.table, message.priority, message.match)
        if message.command == FLOW_ADD:
            targets = [one.group for one in message.instructions[0].actions]  # type: ignore[union-attr]
            assert all(target in self.groups for target in targets), "a flow to a group that is not there"
            self.flows[key] = FlowEntry(
                message.table, message.priority, message.cookie, message.match, message.instructions
            )
        elif key in self.flows and (self.flows[key].cookie ^ message.cookie) & message.cookie_mask == 0:
            del self.flows[key]

    def _group(self, message: GroupMod) -> None:
        if message.command == GroupCommand.DELETE:
            self.groups.pop(message.group, None)
            self.flows = {key: flow for key, flow in self.flows.items() if target(flow) != message.group}
            return
        assert (message.group in self.groups) == (message.command == GroupCommand.MODIFY)
        self.groups[message.group] = GroupEntry(message.group, message.type, message.buckets)

    def want(self, wanted: dict[str, frozenset[str]]) -> list[Change]:
        changes = steering_changes(wanted, self.ours(), self.groups.values(), PORTS)
        for change in changes:
            self.do(change.message)
        return changes

    def reached(self, mac: str) -> list[int]:
        """Return the ports a frame to an address goes to."""
        found = [flow for flow in self.flows.values() if flow.match == (eth_dst(mac),)]
        if not found:
            return []
        best = max(found, key=lambda flow: flow.priority)
        return [one.port for bucket in self.groups[target(best)].buckets for one in bucket.actions]  # type: ignore[union-attr]


def target(flow: FlowEntry) -> int:
    instruction = flow.instructions[0]
    assert isinstance(instruction, Actions)
    assert isinstance(instruction.actions[0], ToGroup)
    return instruction.actions[0].group
