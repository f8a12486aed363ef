"""Replies in the fast path: through lanes and merges, and under the classifier's rate limits."""

import contextlib
import itertools
from dataclasses import replace

from apps.chains.agent.classifier.fast import replies
from apps.chains.engine.packets.frame_builder import FrameParts, build_frame
from apps.chains.engine.packets.replies import REJECTION, Reply
from apps.chains.engine.plane.merging import Merger
from apps.chains.engine.plane.operators import OperatorKind
from apps.chains.engine.plane.shim import Shim, ShimFlag, reply_encode, shim_decode, shim_encode
from nfvportal.datapath.plane.shared_memory import SharedMemory
from tests.support.server_bench import ONE, ServerBench, mac_of
from tests.unit.chains.agent.fast.server_rows import BRANCHES, ROW, entry_of

PARTS = FrameParts(bytes((10, 0, 0, 1)), bytes((10, 0, 0, 2)), 17, b"hello", 1000, 53)


def nil(dropped_by, reply):
    """Return the flags and the body of a nil."""
    flag, body = reply_encode(reply) if reply else (0, b"\0")
    return ShimFlag.NIL | flag, bytes((dropped_by & 255,)) + body[1:]


def passed(bench, operator, rows):
    """Send rows of id, branch, flags and body; return the flags and the body of each frame that leaves."""
    frames = [
        shim_encode(mac_of(ONE), bytes(6), Shim(7, operator, 1, number, number, branch, flags), body)
        for number, branch, flags, body in rows
    ]
    return [(shim.flags, body) for shim, body in (shim_decode(one, 1) for one in bench.pass_through(frames))]


def test_later_nfs_leave_a_reply_as_it_is():
    nils = [nil(1, reply) for reply in (None, REJECTION, Reply(b""), Reply(bytes(range(242)) * 6))]
    with contextlib.closing(ServerBench(ROW)) as bench:
        assert passed(bench, entry_of(bench), [(at, 0, *one) for at, one in enumerate(nils, 1)]) == nils


def test_a_merge_keeps_the_reply_that_the_engine_keeps():
    with contextlib.closing(ServerBench(BRANCHES)) as bench:
        (operator,) = [one for one in bench.run.spec.table.operators if one.kind is OperatorKind.MERGE]
        merger, rows, expected = Merger(operator.merge), [], []
        results = [
            [(index, None), (index, REJECTION), (index, Reply(b"from %d" % index)), (-1, None)]
            for index in (2, 0, 3)
        ]
        for number, branches in enumerate(itertools.product(*results), 1):
            for branch, (dropped_by, reply) in enumerate(branches):
                rows.append((number, branch, *nil(dropped_by, reply)))
                released = merger.push(branch, number, None, 0, dropped_by=dropped_by, reply=reply)
                expected += [nil(one.dropped_by, one.reply) for one in released]
        assert passed(bench, operator.id, rows) == expected
    assert {body for flags, body in expected if flags != ShimFlag.NIL} == {b"\0", nil(0, Reply(b"from 0"))[1]}


class Limits:
    def __init__(self):
        self.memory, self._frame = SharedMemory(replies.Replies.BYTES), SharedMemory(256)
        self._ids = itertools.count(1)

    def keep(self, sender):
        frame, packet_id = build_frame(replace(PARTS, src=bytes((10, 0, 0, sender)))), next(self._ids)
        self._frame.write(0, frame)
        replies.keep_original(self.memory.address, packet_id, self._frame.address, len(frame))
        return packet_id

    def admitted(self, senders, now_us):
        return sum(bool(replies.admit_reply(self.memory.address, self.keep(one), now_us)) for one in senders)


def test_a_flooding_sender_leaves_replies_for_the_others():
    limits, start_us = Limits(), 10**15
    assert limits.admitted([1] * 1000, start_us) == replies.SENDER_BURST
    assert limits.admitted([2] * 10, start_us) == 10
    assert limits.admitted([1] * 1000, start_us + 100_000) == replies.SENDER_PER_S // 10
    assert limits.admitted([*range(250)] * 4, start_us + 10**7) == replies.ALL_BURST
    assert limits.admitted([*range(250)] * 4, start_us + 10**7 + 100_000) == replies.ALL_PER_S // 10
    assert limits.admitted([1], start_us - 10**9) == 1, "after the clock was set back"


def test_a_reply_whose_original_was_overwritten_is_suppressed():
    limits = Limits()
    first, *_, last = [limits.keep(1) for _ in range(8193)]
    assert [bool(replies.admit_reply(limits.memory.address, one, 1)) for one in (first, last)] == [
        False,
        True,
    ]
    assert int.from_bytes(limits.memory.read(replies.Replies.suppressed, 8), "little") == 1
