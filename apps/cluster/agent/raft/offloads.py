"""What the kernel does for a member of a Raft cluster. The member works the same without, and says why it has to.

| step | what the kernel does | where |
|---|---|---|
| ``copies`` | sends to several followers what the leader sent once | ``copies.py`` |
| ``quorum`` | checks acknowledgements, and wakes the leader when a quorum has answered | ``quorum.py`` |

Programs end with the process that loaded them. Loading them needs CAP_BPF and CAP_NET_ADMIN, and Linux 6.6.

Heartbeats are deliberately not offloaded: leases rest on their replies, so no program may reply for a member that
hangs. They also reveal a missed copy, which keeps a member correct when a program is detached.
"""

import asyncio
import logging
import socket
from collections.abc import Collection, Iterable, Sequence
from enum import StrEnum
from typing import Final

from apps.cluster.agent.raft.copies import Copies
from apps.cluster.agent.raft.quorum import Quorum
from apps.cluster.agent.raft.wire import Wire
from apps.cluster.engine.raft.machine import Raft
from apps.cluster.engine.raft.protocol import AppendReply, Role

logger = logging.getLogger(__name__)
_SO_DETACH_FILTER: Final = 27


class Step(StrEnum):
    """One thing that the kernel can do; each works alone."""

    COPIES = "copies"
    QUORUM = "quorum"


class Help:
    """The kernel's help for one member.

    Args:
        steps: which to try.

    Attributes:
        faults: steps that ended or never worked, with the reason; tried again only by a new start.
    """

    def __init__(self, wire: Wire, key: bytes, steps: Collection[Step]) -> None:
        self.faults: dict[Step, str] = {}
        self._wire = wire
        self._key = key
        self._steps = steps
        self._copies = Copies(wire.name)
        self._quorum: Quorum | None = None
        self._loading: asyncio.Task[None] | None = None

    def close(self) -> None:
        """Take the programs away."""
        self._copies.close()
        if self._loading is not None:
            self._loading.cancel()

    def reach(self, members: Sequence[str]) -> bool:
        """Return whether a datagram to the first of these members reaches all."""
        return Step.COPIES in self._steps and len(members) > 1 and self._copies.reach(members)

    def replies(self) -> Iterable[AppendReply]:
        """Return what followers acknowledged without waking this member."""
        return () if self._quorum is None else self._quorum.replies()

    def renew(self, machine: Raft) -> None:
        """Have the programs that a member needs now; call it a few times per second."""
        if Step.COPIES in self._steps and Step.COPIES not in self.faults:
            try:
                self._copies.renew()
            except OSError as error:
                self._give_up(Step.COPIES, error)
        if Step.QUORUM not in self._steps or Step.QUORUM in self.faults or self._loading is not None:
            return
        if machine.role is not Role.LEADER or len(machine.members) < 2:
            self._drop_quorum()
        elif self._quorum is None or (self._quorum.term, self._quorum.members) != (
            machine.term,
            machine.members,
        ):
            self._loading = asyncio.create_task(self._load_quorum(machine.term, machine.members))

    async def _load_quorum(self, term: int, members: tuple[str, ...]) -> None:
        """Load the program beside the member's work: that takes the kernel a tenth of a second."""
        wire = self._wire
        try:
            quorum = await asyncio.to_thread(Quorum, wire.name, self._key, wire.start, term, members)
            self._drop_quorum()  # first: a socket has no room for many programs
            quorum.attach(wire.socket)
            self._quorum = quorum
        except OSError as error:
            self._give_up(Step.QUORUM, error)
        self._loading = None

    def _drop_quorum(self) -> None:
        if self._quorum is not None:
            self._wire.socket.setsockopt(socket.SOL_SOCKET, _SO_DETACH_FILTER, 0)
            self._quorum = None

    def _give_up(self, step: Step, error: OSError) -> None:
        self.faults[step] = str(error.strerror)
        logger.warning("%s continues without the eBPF offload %s: %s.", self._wire.name, step, error.strerror)
