"""The drop log of an NF stays small, however many connections it drops."""

from apps.chains.agent.shared.drop_log import ENTRIES_MAX, REPORT_EVERY_S, DropLog
from apps.chains.engine.packets.frame_builder import FrameParts, build_frame
from apps.chains.engine.packets.protocols import TCP


def frame(port):
    return build_frame(FrameParts(bytes([10, 0, 0, 1]), bytes([192, 0, 2, 1]), TCP, bytes(1000), 5, port))[
        :128
    ]


def test_a_scan_fills_one_report_and_known_entries_still_count():
    log = DropLog()
    for port in (*range(1, 1000), 1):
        log.add(frame(port))
    log.add(bytes(14))
    entries = log.take(0)
    assert (len(entries), entries[0]) == (ENTRIES_MAX, ["10.0.0.1", "192.0.2.1", "tcp:1", 2])

    log.add(frame(7))
    assert log.take(REPORT_EVERY_S / 2) is None
    assert log.take(REPORT_EVERY_S) == [["10.0.0.1", "192.0.2.1", "tcp:7", 1]]
