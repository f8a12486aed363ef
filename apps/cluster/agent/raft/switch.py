"""Finds out for which followers a switch replicates a leader's entries; see ``formats/raft_assist.p4``.

The leader sends a probe to one follower, and each member that receives it or a copy responds. Entries are sent once
only to those who did. So the cluster keeps its speed when the switch only forwards, restarts, or lacks a member.
"""

from collections.abc import Sequence
from secrets import choice

from apps.cluster.agent.raft.wire import Wire
from apps.cluster.engine.raft.machine import Raft
from apps.cluster.engine.raft.protocol import Role


class SwitchCopies:
    """The probes of one member.

    Attributes:
        is_on: whether to probe. It may change at any time.
        followers: those that the last probe reached; empty unless it was replicated.
    """

    def __init__(self, wire: Wire, is_on: bool) -> None:
        self.is_on = is_on
        self.followers: Sequence[str] = ()
        self._wire = wire

    def reach(self, members: Sequence[str]) -> Sequence[str]:
        """Return those of a message's receivers that one datagram reaches. The switch cannot leave a follower out."""
        return self.followers if all(follower in members for follower in self.followers) else ()

    def renew(self, machine: Raft) -> None:
        """Take the responses to the last probe, and send the next. Call it a few times per second."""
        is_probing = self.is_on and machine.role is Role.LEADER
        followers = [member for member in machine.members if is_probing and member != machine.name]
        reached = [follower for follower in followers if follower in self._wire.greeted]
        self.followers = reached if len(reached) > 1 else ()
        self._wire.greeted.clear()
        if len(followers) > 1:
            self._wire.probe(choice(self.followers or followers))
