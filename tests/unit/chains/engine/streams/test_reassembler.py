"""What an NF sees of Multipath TCP, and which packets may pass."""

import random

import pytest

from apps.chains.engine.nfs.network_function import FlowTable
from apps.chains.engine.packets.packet import parse
from apps.chains.engine.packets.traffic_mix import TrafficMix, TrafficSource
from apps.chains.engine.streams.counters import COUNTERS, PROBLEMS
from apps.chains.engine.streams.reassembler import Limits, Reassembler
from tests.support.examples import examples
from tests.support.subflows import ACK, FIN, RST, SYN, Peers, Subflow, capture, option, streams_of


class Tap:
    def __init__(self, is_inline=True, blocked=None, **limits):
        self.reassembler = Reassembler(is_inline=is_inline, limits=Limits(**limits), blocked=blocked)
        self.counters, self.shown, self.rng, self.at_us = self.reassembler.counters, [], random.Random(1), 0

    def passes(self, *frames):
        outcomes = [self.reassembler.take(frame, self.at_us) for frame in frames]
        self.shown += [frame for outcome in outcomes for frame in outcome.frames]
        self.connection = outcomes[-1].connection
        return all(outcome.may_pass for outcome in outcomes)

    def connect(self):
        peers = Peers(self.rng)
        first, second = Subflow(peers), Subflow(peers)
        assert self.passes(*first.open(), *second.join())
        return first, second

    @property
    def streams(self):
        return streams_of(self.shown)

    @property
    def problems(self):
        assert self.counters.keys() <= COUNTERS.keys()
        return {name: count for name in PROBLEMS if (count := self.counters[name])}

    def count(self, flag):
        return sum(bool(packet.data[packet.l4 + 13] & flag) for packet in map(parse, self.shown))


@pytest.mark.slow
def test_any_schedule_gives_the_streams_that_were_sent():
    for seed in range(examples(600)):
        rng, tap = random.Random(seed), Tap()
        peers = Peers(rng, version=seed % 2)
        subflows = [Subflow(peers, is_ipv6=rng.random() < 0.5) for _ in range(rng.randint(2, 4))]
        assert tap.passes(
            *subflows[0].open(), *(f for one in subflows[1:] for f in one.join(rng.randrange(2)))
        )
        sent, frames = [rng.randbytes(rng.randint(1, 9000)) for _ in "cs"], []
        for side, data in enumerate(sent):
            starts = [*range(0, len(data), 700), *(rng.randrange(len(data)) for _ in range(8))]
            for at in starts:
                end = at + rng.randint(700, 1400)
                frames.append(rng.choice(subflows).data(side, at, data[at:end], is_final=end >= len(data)))
        frames += rng.sample(frames, 5)
        rng.shuffle(frames)
        assert tap.passes(*frames, *(subflows[1].ack(side, len(sent[side]) + 1) for side in (0, 1)))
        assert (tap.streams, tap.problems, tap.count(FIN), tap.reassembler.size_bytes) == (sent, {}, 2, 0)


def test_32_bit_data_sequence_numbers_wrap():
    tap = Tap()
    peers = Peers(tap.rng)
    while peers.digest(0)[-4:-2] != b"\xff\xff":
        peers.keys[0] = tap.rng.randbytes(8)
    subflows, data = (Subflow(peers), Subflow(peers)), tap.rng.randbytes(80_000)
    assert tap.passes(*subflows[0].open(), *subflows[1].join())
    assert tap.passes(
        *(subflows[n % 2].data(0, n * 1000, data[n * 1000 :][:1000]) for n in reversed(range(80)))
    )
    assert tap.streams[0] == data


def test_the_recorded_split_equals_its_reference_in_both_directions_or_one():
    frames, expected = capture("split-2-subflows"), streams_of(capture("split-2-subflows.reassembled"))
    for seen in (frames, [one for one in frames if one[29] != 1], frames[:2] + frames[3:]):
        tap = Tap(is_inline=False)
        tap.passes(*seen)
        assert (tap.streams, tap.problems) == (expected, {})


def test_one_mapping_covers_later_segments_but_no_more():
    tap = Tap()
    first, second = tap.connect()
    assert tap.passes(
        second.data(0, 2, b"cd", mapped_bytes=4), second.frame(0, data=b"ef"), first.data(0, 0, b"ab")
    )
    assert not tap.passes(second.frame(0, data=b"gh"))
    assert (tap.streams[0], tap.problems) == (b"abcdef", {"unmapped_packets": 1})


@pytest.mark.parametrize("offset", [0, 10])
def test_a_retransmission_with_other_bytes_is_dropped(offset):
    tap = Tap()
    first, second = tap.connect()
    assert tap.passes(first.data(0, offset, b"good"), second.data(0, offset, b"good"))
    assert not tap.passes(second.data(0, offset, b"evil"))
    assert tap.problems == {"conflicting_packets": 1}


@pytest.mark.parametrize("how", ["server", "client", "infinite mapping", "stripped later"])
def test_the_stream_continues_after_a_fallback_to_tcp(how):
    tap = Tap()
    flow = Subflow(Peers(tap.rng))
    syn, answer, third = flow.open()
    if how == "infinite mapping":
        tap.passes(
            syn, answer, third, flow.data(0, 0, b"a"), flow.ack(0, 1), flow.data(0, 1, b"b", mapped_bytes=0)
        )
    elif how == "stripped later":
        assert tap.passes(syn, answer, third, flow.data(0, 0, b"a"), flow.ack(0, 1), flow.frame(0, data=b"b"))
    else:
        tap.passes(syn, flow.frame(1, SYN | ACK) if how == "server" else answer, flow.frame(0, data=b"ab"))
    assert tap.passes(flow.frame(0, ACK | FIN, data=b"c"), flow.frame(1, ACK | FIN, data=b"ok", acked=4))
    assert (tap.streams, tap.problems, tap.counters["fallbacks"], tap.count(FIN)) == (
        [b"abc", b"ok"],
        {},
        1,
        2,
    )


def test_mappings_cannot_hide_data_from_a_server_that_fell_back():
    tap = Tap()
    flow = Subflow(Peers(tap.rng))
    assert tap.passes(*flow.open())
    assert not tap.passes(flow.data(0, 5000, b"hidden"))


def test_a_block_covers_current_and_future_subflows_and_survives_a_restart():
    tap = Tap(blocked=(table := FlowTable(64)))
    other, _ = tap.connect()
    first, second = tap.connect()
    tap.reassembler.block(tap.connection)
    frames = [first.data(0, 0, b"x"), second.data(1, 0, b"x"), Subflow(first.peers).join()[0]]
    for one in (tap, Tap(blocked=table)):
        assert not any(map(one.passes, frames))
        assert one.passes(other.data(0, 0, b"x"))


def test_ports_are_reused_only_when_the_server_accepts_the_new_syn():
    tap = Tap()
    old, _ = tap.connect()
    tap.reassembler.block(tap.connection)
    new = Subflow(Peers(tap.rng))
    new.addresses, new.ports = old.addresses, old.ports
    assert tap.passes(new.open()[0])
    assert not tap.passes(old.data(0, 0, b"old"))
    assert tap.passes(*new.open()[1:], new.data(0, 0, b"new"))
    assert tap.streams[0] == b"new"


def test_only_a_fast_close_with_the_right_key_resets_the_connection():
    tap = Tap()
    first, second = tap.connect()
    assert tap.passes(
        first.frame(0, RST), first.frame(0, RST, option(b"\x70\0" + bytes(8))), second.data(0, 0, b"a")
    )
    assert (tap.streams[0], tap.count(RST)) == (b"a", 0)
    assert tap.passes(second.frame(0, RST, option(b"\x70\0" + first.peers.keys[1])))
    assert tap.count(RST) == 1
    assert not tap.passes(second.data(0, 1, b"b"))


def test_a_client_cannot_free_its_subflows_with_packets_that_the_server_ignores():
    tap = Tap()
    first, second = tap.connect()
    tap.passes(first.frame(0, RST, option(b"\x70\0" + first.peers.keys[1])), first.frame(0, SYN))
    for ignored in (second.frame(0, SYN | ACK), second.open()[0]):
        tap.passes(ignored)
        assert not tap.passes(second.data(0, 0, b"x"))
    assert tap.passes(*second.open()[1:])


def test_bytes_that_took_another_path_are_skipped_and_counted():
    tap = Tap()
    first, _ = tap.connect()
    assert tap.passes(first.data(0, 0, b"a"), first.data(0, 4, b"e"), first.ack(0, 5))
    assert (tap.streams[0], tap.problems) == (b"a???e", {"missing_bytes": 3})


@pytest.mark.parametrize("is_inline", [True, False])
def test_unknown_joins_and_fragments_pass_only_a_passive_nf(is_inline):
    tap = Tap(is_inline)
    (first, _), stranger = tap.connect(), Subflow(Peers(tap.rng))
    assert tap.passes(stranger.data(0, 0, b"x"))
    assert tap.passes(stranger.join()[0]) == tap.passes(first.data(0, 0, b"x", fragment=0x2000)) != is_inline
    assert tap.problems == {"unknown_packets": 1, "unknown_joins": 1, "fragmented_packets": 1}


@pytest.mark.parametrize("is_inline", [True, False])
@pytest.mark.parametrize("limit", ["total_bytes", "connection_bytes"])
def test_waiting_data_is_bounded(is_inline, limit):
    tap = Tap(is_inline, **{limit: 10_000})
    first, second = tap.connect()
    frames = [second.data(0, 1 + n * 1000, b"b" * 1000) for n in range(50)]
    for frame in frames:
        tap.passes(frame)
        assert tap.reassembler.size_bytes < 11_200
    assert tap.problems == ({"overflow_packets": 40} if is_inline else {"missing_bytes": 1})
    assert tap.passes(first.data(0, 0, b"a"), *frames[10:])
    assert tap.streams[0] == (b"a" if is_inline else b"?") + b"b" * 50_000


def test_an_idle_connection_gives_up_its_memory_but_lets_nothing_through():
    tap = Tap(total_bytes=1000)
    (idle, _), (busy, _) = tap.connect(), tap.connect()
    assert tap.passes(idle.data(0, 1, bytes(1000)))
    tap.at_us = 61_000_000
    assert tap.passes(busy.data(0, 1, b"b"))
    assert not tap.passes(idle.data(0, 0, b"a"))


def test_floods_of_syns_and_joins_evict_no_established_connection():
    tap = Tap(connections=16, subflows_per_connection=4)
    (first, second), (flooded, _) = tap.connect(), tap.connect()
    for _ in range(200):
        tap.passes(Subflow(Peers(tap.rng)).open()[0], Subflow(flooded.peers).join()[0])
    assert len(tap.connection.subflows) == 4
    assert tap.passes(first.data(0, 0, b"a"), second.data(0, 1, b"b"))
    assert (tap.streams[0], tap.problems) == (b"ab", {})


def test_other_traffic_is_shown_unchanged():
    tap, frames = Tap(is_inline=False), list(TrafficSource(TrafficMix(), 1).frames(500))
    assert tap.passes(*frames)
    assert tap.shown == frames


@pytest.mark.slow
@pytest.mark.parametrize("is_inline", [True, False])
def test_damaged_packets_raise_nothing_and_leak_no_memory(is_inline):
    tap = Tap(is_inline, connections=8, subflows=12, subflows_per_connection=3, total_bytes=500)
    frames, rng = capture("dropped-then-reinjected") + capture("split-2-subflows"), tap.rng
    for frame in frames * examples(1500):
        damaged = bytearray(frame if rng.random() < 0.9 else rng.choice(frames))
        if rng.random() < 0.3:
            damaged[rng.randrange(12, len(damaged))] ^= 1 << rng.randrange(8)
        tap.passes(bytes(damaged[: rng.randrange(2000)]))
    tap.reassembler.finish()
    assert tap.reassembler.size_bytes == 0
    assert tap.problems


def test_a_join_that_nobody_accepts_is_not_part_of_a_released_connection():
    tap = Tap()
    first, second = tap.connect()
    assert tap.reassembler.release(parse(first.ack(0, 0)).flow_key())
    shown, stranger = list(tap.shown), Subflow(first.peers, server=2)
    assert tap.passes(
        second.data(0, 500, b"ahead of a gap"), stranger.join()[0], stranger.frame(1, SYN | ACK)
    )
    assert not tap.passes(stranger.frame(0, data=b"plain TCP"))
    assert (tap.shown, tap.reassembler.size_bytes) == (shown, 0)
