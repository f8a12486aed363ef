"""The kernel wakes a leader for quorums, and takes nobody's word but the members'."""

from collections.abc import Callable
from contextlib import suppress
from itertools import count
from pathlib import Path
from random import Random

import pytest

from apps.cluster.agent.raft.codec import encode_message
from apps.cluster.agent.raft.quorum import FAR_BEHIND, Quorum
from apps.cluster.agent.raft.wire import Kind, Wire
from apps.cluster.engine.raft.protocol import AppendReply
from tests.device.cluster.agent.kernel_help import introduced, skip_without_programs
from tests.device.cluster.agent.raft_bed import KEY, free_names
from tests.device.in_namespace import in_namespace

TERM = 7


@pytest.fixture(autouse=True)
def _programs() -> None:
    skip_without_programs()


class Bed:
    """A leader whose socket has the program, and its followers."""

    def __init__(self, members: int) -> None:
        self.wires = introduced(free_names(members))
        self.leader = self.wires[0]
        names = tuple(wire.name for wire in self.wires)
        self.quorum = Quorum(names[0], KEY, self.leader.start, TERM, names)
        self.quorum.attach(self.leader.socket)

    def arrived(self) -> list[int]:
        """Return the sizes of the datagrams that reached the leader."""
        sizes = []
        while True:
            try:
                sizes.append(len(self.leader.socket.recv(2048)))
            except BlockingIOError:
                return sizes

    def reply(self, follower: int, index: int, read: int = 0, at_s: float = 0.5, term: int = TERM) -> None:
        """Let a follower acknowledge."""
        wire = self.wires[follower]
        message = AppendReply(wire.name, term, index, None, (at_s, read))
        wire.send(Kind.MEMBER, self.leader.name, encode_message(message))

    def close(self) -> None:
        for wire in self.wires:
            wire.close()


@pytest.fixture
def bed(request: pytest.FixtureRequest) -> object:
    made = Bed(getattr(request, "param", 3))
    yield made
    made.close()


@pytest.mark.parametrize("bed", [2, 3, 4, 5, 7], indirect=True)
def test_leaders_wake_when_a_quorum_has_more_than_before(bed: Bed) -> None:
    followers, rng = len(bed.wires) - 1, Random(1)
    needed = len(bed.wires) // 2
    indexes, reads, told = [0] * followers, [0] * followers, (0, 0)
    for step in count(1):
        if step > 300:
            break
        place = rng.randrange(followers)
        index, read = rng.randrange(step, step + 9) * rng.choice((1, 1, 30)), rng.randrange(step // 9 + 1)
        indexes[place], reads[place] = max(indexes[place], index), max(reads[place], read)
        bed.reply(place + 1, index, read, step / 3)
        reached = sorted(indexes)[-needed], sorted(reads)[-needed]
        is_woken = reached != told or index + FAR_BEHIND <= reached[0]
        told = reached
        assert bed.arrived() == [0] * is_woken
        (noted,) = bed.quorum.replies()
        assert (noted.match_index, noted.stamp) == (indexes[place], (step / 3, reads[place]))
        assert noted.source == bed.wires[place + 1].name


def test_all_else_reaches_the_leader_unchanged(bed: Bed) -> None:
    follower, leader = bed.wires[1], bed.leader.name
    refusal = AppendReply(follower.name, TERM, 5, (3, 2), (0.5, 0))
    follower.send(Kind.MEMBER, leader, encode_message(refusal))
    bed.reply(1, 5, term=TERM - 1)
    bed.reply(1, 5, term=TERM + 1)
    follower.send(Kind.REQUEST, leader, b"{}")
    assert 0 not in (sizes := bed.arrived())
    assert len(sizes) == 4
    assert list(bed.quorum.replies()) == []


@in_namespace
def test_sockets_have_room_for_the_program() -> None:
    with suppress(FileNotFoundError):  # kernels that lack it here allow no more
        Path("/proc/sys/net/core/optmem_max").write_text("20480")
    Bed(9).close()


def test_forged_acknowledgements_are_not_noted(bed: Bed, monkeypatch: pytest.MonkeyPatch) -> None:
    sent: list[bytes] = []
    follower, stranger = bed.wires[1], bed.wires[2]
    tag: Callable[..., bytes] = Wire._tag

    def keep(wire: Wire, kind: int, body: bytes, source: str, to: str) -> bytes:
        sent.append(body + tag(wire, kind, body, source, to))
        return sent[-1][len(body) :]

    monkeypatch.setattr(Wire, "_tag", keep)
    bed.reply(1, 5)
    assert bed.arrived() == [0]
    assert len(list(bed.quorum.replies())) == 1
    (genuine,) = sent
    host, _, port = bed.leader.name.partition(":")
    stranger.socket.sendto(genuine, (host, int(port)))  # as if it were its own
    for place in range(len(genuine)):
        forged = genuine[:place] + bytes([genuine[place] ^ 1]) + genuine[place + 1 :]
        follower.socket.sendto(forged, (host, int(port)))
    assert bed.arrived() == [len(genuine)] * (1 + len(genuine))
    assert list(bed.quorum.replies()) == []
