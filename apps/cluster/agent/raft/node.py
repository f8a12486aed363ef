"""Run one member of a Raft cluster that serves the replicated map.

    python -m apps.cluster.agent.raft_node 192.0.2.1:4750 FOLDER KEYFILE 192.0.2.1:4750 192.0.2.2:4750 ...

Pending messages are processed as a batch, stored with one fsync, and then acknowledged.
``--kernel copies --kernel quorum`` offloads part of the leader's work to eBPF programs, and ``--switch``
to a P4 switch.
"""

import asyncio
import json
import logging
import struct
import time
from argparse import ArgumentParser, Namespace, RawDescriptionHelpFormatter
from collections.abc import Collection, Iterable, Sequence
from itertools import groupby
from operator import itemgetter
from pathlib import Path
from random import SystemRandom
from typing import Final

from apps.cluster.agent.raft.codec import decode_message, encode_message
from apps.cluster.agent.raft.disk import RaftDisk
from apps.cluster.agent.raft.offloads import Help, Step
from apps.cluster.agent.raft.switch import SwitchCopies
from apps.cluster.agent.raft.wire import Kind, Received, Wire
from apps.cluster.engine.map_server import Answer, MapServer
from apps.cluster.engine.raft.machine import Raft
from apps.cluster.engine.raft.protocol import (
    Action,
    AppendEntries,
    Apply,
    ChangeMembers,
    Compact,
    Event,
    Message,
    Persist,
    Propose,
    Read,
    Readable,
    Refused,
    Restore,
    Role,
    Send,
    Settings,
)
from apps.cluster.engine.raft.state import PersistentState
from apps.cluster.engine.values import Variant
from nfvportal.common.checks import object_of

logger = logging.getLogger(__name__)
VARIANT: Final = Variant(pre_vote=True, check_quorum=True, sticky=True)
COMPACT_EVERY: Final = 10_000
SWEEP_S: Final = 0.25


class RaftNode:
    """One member. It runs from its making on, in the running event loop, until ``close``.

    Args:
        name: its IPv4 address and port, by which the others know it.
        folder: its directory; see ``RaftDisk``.
        key: 32 secret bytes of this cluster.
        members: the first members of a new cluster; none: it waits to be added.
        steps: what the kernel shall help with.
        has_switch: let a P4 switch replicate entries, while it is seen to do so.
        by_lease: answer reads without asking a quorum while clocks say that nobody else can lead.
        compact_every: entries between two snapshots.

    Attributes:
        fault: why it fell silent; ``None``: it works. A member whose disk is full or broken promises nothing more: make
            room and start it again.

    Raises:
        DamagedLogError, OSError: its directory or address cannot be used.
    """

    def __init__(
        self,
        name: str,
        folder: Path,
        key: bytes,
        members: tuple[str, ...] = (),
        settings: Settings = Settings(),
        *,
        steps: Collection[Step] = (),
        has_switch: bool = False,
        by_lease: bool = False,
        compact_every: int = COMPACT_EVERY,
    ) -> None:
        self.fault: str | None = None
        self.disk = RaftDisk(folder, members)
        self.wire = Wire(name, key, self.disk.start)
        self.help = Help(self.wire, key, steps)
        self.switch = SwitchCopies(self.wire, has_switch)
        stored = self.disk.state
        state = PersistentState(stored.term, stored.vote, stored.snapshot, list(stored.entries))
        self.machine = Raft(name, state, time.monotonic(), SystemRandom(), VARIANT, settings)
        self.server = MapServer(stored.snapshot)
        self._by_lease = by_lease
        self._compact_every = compact_every
        self._loop = asyncio.get_running_loop()
        self._loop.add_reader(self.wire.socket, self.collect)
        self._wake = self._loop.call_at(self.machine.due_s, self._tick)
        self._sweeping = self._loop.call_later(SWEEP_S, self._sweep)
        for member in self.machine.members:
            if member != name:
                self.wire.hello(member)

    def close(self) -> None:
        """Stop, as if it had crashed: nothing needs to be tidied up."""
        self._loop.remove_reader(self.wire.socket)
        self._wake.cancel()
        self._sweeping.cancel()
        self.help.close()
        self.wire.close()
        self.disk.close()

    def collect(self) -> None:
        """Take in all that has arrived, and do what follows from it."""
        commands: list[bytes] = []
        arrived = self.wire.receive()
        now_s = time.monotonic()
        actions = self._take_replies(now_s)
        for received in arrived:
            try:
                event = self._event_of(received, now_s)
            except (ValueError, struct.error, IndexError, RecursionError):
                self.wire.refused["content"] += 1
                continue
            if isinstance(event, Propose):
                commands += event.commands
            elif event is not None:
                actions += self.machine.step(event, now_s)
        if commands:
            actions += self.machine.step(Propose(tuple(commands)), now_s)
        self.carry_out(actions)

    def carry_out(self, actions: Sequence[Action]) -> None:
        """Do what stands before the first change of the durable state, make all changes durable, do the rest."""
        if self.fault is not None:
            return
        changes = [action for action in actions if isinstance(action, Persist)]
        first = actions.index(changes[0]) if changes else len(actions)
        self._do(actions[:first])
        if changes:
            try:
                self.disk.save(changes)
            except OSError as error:
                self.fault = f"This member cannot store its log: {error.strerror}."
                logger.error("%s Free disk space and restart it.", self.fault)
                return
            self._do(actions[first:])
        if self.server.applied_index >= self.disk.state.snapshot.index + self._compact_every:
            wish = Compact(self.server.applied_index, self.server.map.snapshot())
            self.carry_out(self.machine.step(wish, time.monotonic()))
        if self.machine.due_s < self._wake.when():
            self._wake.cancel()
            self._wake = self._loop.call_at(self.machine.due_s, self._tick)

    def spread(self, sends: Iterable[tuple[str, Message]]) -> None:
        """Send messages to members. Those that differ only in whom they go to are encoded once.

        The kernel or a switch replicates only entries. Heartbeats are unicast, so a follower detects a lost copy.
        """
        for message, group in groupby(sends, itemgetter(1)):
            members, data = [to for to, _ in group], encode_message(message)
            copied: Sequence[str] = ()
            if isinstance(message, AppendEntries) and message.entries:
                copied = members if self.help.reach(members) else self.switch.reach(members)
            if copied:
                self.wire.send_once(copied, data)
            for member in members:
                if member not in copied:
                    self.wire.send(Kind.MEMBER, member, data)

    def _do(self, actions: Sequence[Action]) -> None:
        now_s = time.monotonic()
        self.spread((action.to, action.message) for action in actions if isinstance(action, Send))
        for action in actions:
            if isinstance(action, Apply):
                self._answer(self.server.apply(action.entries, now_s))
            elif isinstance(action, Readable):
                self._answer(self.server.readable(action.reads))
            elif isinstance(action, Refused):
                self._answer(self.server.refused(action.reads, action.leader, action.why))
            elif isinstance(action, Restore):
                self.server.restore(action.snapshot)

    def _event_of(self, received: Received, now_s: float) -> Event | None:
        """Return what came for Raft; a client that asks the wrong member is told so."""
        if received.kind == Kind.MEMBER:
            return decode_message(received.source, received.data)
        client, request = (received.source, received.start), object_of("", json.loads(received.data))
        if self.fault is None and self.machine.role is Role.LEADER:
            wish = self.server.ask(client, request, now_s)
            if isinstance(wish, ChangeMembers):
                self._answer([Answer(client, {"id": request["id"], "members": self.server.members})])
            return wish._replace(by_lease=self._by_lease) if isinstance(wish, Read) else wish
        why = self.fault or "This member is not the leader."
        leader = None if self.fault else self.machine.leader
        self._answer([Answer(client, {"id": request.get("id"), "leader": leader, "why": why})])
        return None

    def _answer(self, answers: Iterable[Answer]) -> None:
        for (address, start), fields in answers:
            self.wire.send(Kind.ANSWER, address, json.dumps(fields).encode(), start)

    def _take_replies(self, now_s: float) -> list[Action]:
        """Take in what followers acknowledged to the kernel."""
        return [action for reply in self.help.replies() for action in self.machine.step(reply, now_s)]

    def _tick(self) -> None:
        now_s = time.monotonic()
        actions = [*self._take_replies(now_s), *self.machine.tick(now_s)]
        self._wake = self._loop.call_at(self.machine.due_s, self._tick)
        self.carry_out(actions)

    def _sweep(self) -> None:
        """Let values end that were not renewed, and keep the offloads up to date."""
        self._sweeping = self._loop.call_later(SWEEP_S, self._sweep)
        self.help.renew(self.machine)
        self.switch.renew(self.machine)
        now_s = time.monotonic()
        ended = self.server.ended(now_s)
        if ended is not None and self.machine.role is Role.LEADER:
            self.carry_out(self.machine.step(ended, now_s))


async def serve(chosen: Namespace) -> None:
    """Run a member until the process ends."""
    key = bytes.fromhex(chosen.key_file.read_text())
    RaftNode(
        chosen.name, chosen.folder, key, tuple(chosen.members), steps=chosen.kernel, has_switch=chosen.switch
    )
    await asyncio.get_running_loop().create_future()


def main() -> None:
    """Run the command."""
    parser = ArgumentParser(description=__doc__, formatter_class=RawDescriptionHelpFormatter)
    parser.add_argument("name", help="address and port of this member")
    parser.add_argument("folder", type=Path, help="data directory of this member")
    parser.add_argument("key_file", type=Path, help="file with the shared key: 64 hexadecimal digits")
    parser.add_argument("members", nargs="*", help="initial members of a new cluster, including this one")
    parser.add_argument(
        "--kernel",
        type=Step,
        action="append",
        default=[],
        help="eBPF offload: copies or quorum; may be repeated",
    )
    parser.add_argument("--switch", action="store_true", help="let a P4 switch replicate entries")
    arguments = parser.parse_args()
    if arguments.switch and Step.COPIES in arguments.kernel:
        parser.error("--switch replaces --kernel copies: choose one")
    asyncio.run(serve(arguments))
