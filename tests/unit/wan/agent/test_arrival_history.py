"""What arrived around a failover, from the counters of interfaces that receive at a known rate."""

import time
from collections.abc import Mapping

import pytest

from apps.wan.pairs.agent.links.arrival_history import AROUND_S, BIN_S, INTERFACES_MAX, ArrivalHistory

BYTES_A_S = 1_000_000
CUT_S, STALL_S = 10.0, 0.1


class Counters:
    """Interface 1 falls silent at the cut; 2 brings nothing for ``STALL_S``, then everything."""

    def __init__(self) -> None:
        self.now_s = 0.0

    def bytes_of(self, number: int) -> tuple[int, int]:
        """Return what was received, and sent."""
        now_s = self.now_s
        bringing_s = min(now_s, CUT_S) if number == 1 else now_s - min(max(now_s - CUT_S, 0), STALL_S)
        return int(bringing_s * BYTES_A_S), 0


def told(interfaces: list[int], began_s: float = 0.0) -> list[Mapping[str, list[object]]]:
    """Let 20 seconds pass; return what was told of a cut."""
    samples: list[Mapping[str, list[object]]] = []
    counters = Counters()
    history = ArrivalHistory(counters, samples.append)  # type: ignore[arg-type]
    for step in range(int(began_s * 100), 2000):
        counters.now_s = step / 100
        if step == 1100:
            history.ask("fiber", [1, 2], CUT_S)
        history.look(counters.now_s, interfaces)
    return samples


def test_what_arrived_around_a_cut_is_told_once_and_right() -> None:
    (sample,) = told([1, 2])
    bins = sample["bytes"]
    steps = round(AROUND_S / BIN_S)
    assert len(bins) == 2 * steps
    assert bins[:steps] == pytest.approx([2 * BYTES_A_S * BIN_S] * steps, abs=2)
    assert bins[steps : steps + 5] == [0] * 5
    assert bins[steps + 5 :] == pytest.approx([BYTES_A_S * BIN_S] * (steps - 5), abs=2)
    assert set(sample["link"]) == {"fiber"}
    assert sample["cut_at_s"][0] == pytest.approx(time.time() - time.monotonic() + CUT_S, abs=1)


@pytest.mark.parametrize(
    ("interfaces", "began_s"),
    [([1, 2, 2], 0), ([1], 0), ([1, 2, *range(3, INTERFACES_MAX + 2)], 0), ([1, 2], CUT_S - 1)],
    ids=["shared with another pair", "one is gone", "too many", "watched too late"],
)
def test_what_is_not_known_is_not_told(interfaces: list[int], began_s: float) -> None:
    assert told(interfaces, began_s) == []
