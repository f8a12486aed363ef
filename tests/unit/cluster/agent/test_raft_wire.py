"""Datagrams between members: every message whole and once, nothing from strangers or recordings."""

from collections.abc import Iterator
from itertools import count

import pytest

from apps.cluster.agent.raft.codec import decode_message, encode_message
from apps.cluster.agent.raft.wire import Kind, Wire
from apps.cluster.engine.raft.protocol import (
    AppendEntries,
    AppendReply,
    Entry,
    InstallSnapshot,
    LogSnapshot,
    Message,
    RequestVote,
    TimeoutNow,
    VoteReply,
)
from tests.device.cluster.agent.raft_bed import KEY, free_names

ENTRIES = (Entry(8, 3), Entry(9, 4, b"\0command"), Entry(10, 4, None, ("a", "b")), Entry(11, 4, b""))


@pytest.mark.parametrize(
    "message",
    [
        RequestVote("a", 3, 9, 2, is_pre=True),
        RequestVote("a", 3, 9, 2, is_transfer=True),
        VoteReply("a", 3, is_pre=True, is_granted=False),
        VoteReply("a", 3, is_pre=False, is_granted=True),
        AppendEntries("a", 4, 7, 3, ENTRIES, 6, (0.1, 5)),
        AppendEntries("a", 4, 7, 3, (), 6, (1e9 / 3, 0)),
        AppendReply("a", 4, 7, None, (0.1, 5)),
        AppendReply("a", 4, 7, (0, 0), (0.1, 5)),
        InstallSnapshot("a", 4, LogSnapshot(7, 3, ("ä", "b"), b"\0state"), (0.1, 5)),
        TimeoutNow("a", 4),
    ],
)
def test_each_message_arrives_as_it_was(message: Message) -> None:
    assert decode_message("a", encode_message(message)) == message


@pytest.mark.parametrize("members", [6, None, [1], {"a": 1}])
def test_members_must_be_a_list_of_names(members) -> None:
    message = InstallSnapshot("a", 4, LogSnapshot(7, 3, members, b""), (0.1, 5))
    with pytest.raises(ValueError, match="list of names"):
        decode_message("a", encode_message(message))


class Pair:
    """Two members on the loopback, and all datagrams that reached the second."""

    def __init__(self) -> None:
        self.names = free_names(2)
        self.starts = count(1)
        self.first, self.second = (self.made(name) for name in self.names)
        self.seen: list[bytes] = []

    def made(self, name: str) -> Wire:
        return Wire(name, KEY, next(self.starts))

    def exchange(self) -> list[bytes]:
        """Return what the second receives, once both have nothing more to say."""
        take, received = self.second.take, []
        self.second.take = lambda data, source: self.seen.append(data) or take(data, source)  # type: ignore
        for _ in range(5):
            received += [one.data for one in self.second.receive()]
            self.first.receive()
        self.second.take = take  # type: ignore[method-assign]
        return received


@pytest.fixture
def pair() -> Iterator[Pair]:
    made = Pair()
    made.first.hello(made.names[1])
    made.exchange()
    yield made
    made.first.close()
    made.second.close()


def test_a_large_message_travels_in_parts(pair: Pair) -> None:
    data = bytes(range(256)) * 100
    pair.first.send(Kind.MEMBER, pair.names[1], data)
    pair.first.send(Kind.MEMBER, pair.names[1], b"")
    assert pair.exchange() == [data, b""]
    assert max(map(len, pair.seen)) < 1280


@pytest.mark.parametrize("is_for_several", [False, True])
def test_recordings_and_forgeries_are_refused(pair: Pair, *, is_for_several: bool) -> None:
    if is_for_several:
        pair.first.send_once([pair.names[1], "192.0.2.1:4750"], b"vote")
    else:
        pair.first.send(Kind.MEMBER, pair.names[1], b"vote")
    assert pair.exchange() == [b"vote"]
    for datagram in pair.seen:
        assert pair.second.take(datagram, pair.names[0]) is None
        assert pair.second.take(datagram, pair.names[1]) is None  # as if another had sent it
        for place in range(len(datagram)):
            forged = datagram[:place] + bytes([datagram[place] ^ 1]) + datagram[place + 1 :]
            assert pair.second.take(forged, pair.names[0]) is None
        assert pair.second.take(datagram[:-20], pair.names[0]) is None
    pair.second.close()
    pair.second = pair.made(pair.names[1])  # it has forgotten what it heard
    for datagram in pair.seen:
        assert pair.second.take(datagram, pair.names[0]) is None


def test_members_that_start_again_understand_each_other(pair: Pair) -> None:
    pair.first.close()
    pair.first = pair.made(pair.names[0])
    pair.first.send(Kind.MEMBER, pair.names[1], b"lost, but it introduces them")
    assert pair.exchange() == []
    pair.first.send(Kind.MEMBER, pair.names[1], b"heard")
    assert pair.exchange() == [b"heard"]
