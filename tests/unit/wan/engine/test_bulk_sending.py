"""What counts as bulk data, from an interface's counters."""

import pytest

from apps.wan.pairs.engine.bulk_sending import MEMORY_S, BulkSending


def verdicts(seconds_bps: list[tuple[float, float]]) -> list[bool]:
    """Return what is said after each second of (received, sent) on an interface that has carried much before."""
    sending, received, sent = BulkSending(), 10**9, 10**12
    assert not sending.look(0.0, received, sent)
    said = []
    for at_s, (received_bps, sent_bps) in enumerate(seconds_bps, 1):
        received, sent = received + int(received_bps / 8), sent + int(sent_bps / 8)
        said.append(sending.look(at_s, received, sent))
    return said


@pytest.mark.parametrize(
    ("received_bps", "sent_bps", "is_bulk"),
    [(0, 0, False), (9e4, 9e4, False), (100e6, 6e6, False), (1e5, 2e6, True), (20e6, 5e6, True)],
    ids=["idle", "a call", "a download's acknowledgements", "an upload", "both"],
)
def test_only_data_counts(received_bps: float, sent_bps: float, is_bulk: bool) -> None:
    assert verdicts([(received_bps, sent_bps)] * 3) == [is_bulk] * 3


def test_a_transfer_is_remembered_while_its_link_trickles() -> None:
    count = int(MEMORY_S)
    assert verdicts([(0, 5e6)] + [(0, 1e5)] * count) == [True] * count + [False]


def test_one_packet_between_two_hasty_looks_is_no_transfer() -> None:
    sending = BulkSending()
    assert not any(sending.look(at * 0.005, 0, 1500 * (at > 3)) for at in range(200))
