"""FIFO inference against a twin that keeps every packet in one list and looks through all of it each time."""

import itertools
from collections import Counter
from collections.abc import Sequence

import pytest
from hypothesis import given
from hypothesis import strategies as st

from nfvportal.datapath.plane.fifo_identity import (
    COUNTERS,
    FIRST,
    GIVEN_UP_MAX,
    INFERRED_DROPS,
    INSIDE_MAX,
    NEXT,
    FifoIdentity,
    count_other,
    enter,
    expire,
    find,
    give_up,
    leave,
)
from nfvportal.datapath.plane.shared_memory import SharedMemory

TIMEOUT_US = 100
Event = tuple[str, str]


class Twin:
    """The same, dumb: one row per packet that ever entered."""

    def __init__(self) -> None:
        self.rows: list[
            list[object]
        ] = []  # fingerprint, entered at, fate: "" inside, passed, dropped, came after all
        self.counters: Counter[str] = Counter()

    def inside(self) -> list[int]:
        return [index for index, row in enumerate(self.rows) if row[2] == ""]

    def enter(self, fingerprint: str, now_us: int) -> None:
        self.rows.append([fingerprint, now_us, ""])
        self.counters["entered"] += 1

    def leave(self, fingerprint: str) -> list[tuple[int, str]] | None:
        for index in self.inside():
            if self.rows[index][0] == fingerprint:
                fates = self._drop([other for other in self.inside() if other < index], "inferred_drops")
                self.rows[index][2] = "passed"
                self.counters["matched"] += 1
                return [*fates, (index, "passed")]
        for row in self.rows:
            if row[0] == fingerprint and row[2] == "dropped":
                row[2] = "came after all"
                self.counters["overtaken"] += 1
                return None
        self.counters["unmatched"] += 1
        return None

    def pass_marker(self, entered_count: int) -> list[tuple[int, str]]:
        return self._drop([index for index in self.inside() if index < entered_count], "inferred_drops")

    def hold(self, now_us: int) -> None:
        self.rows.append([None, now_us, ""])

    def expire(self, now_us: int) -> list[tuple[int, str]]:
        return self._drop(
            [index for index in self.inside() if now_us - int(str(self.rows[index][1])) >= TIMEOUT_US],
            "timed_out",
        )

    def _drop(self, indexes: list[int], counter: str) -> list[tuple[int, str]]:
        for index in indexes:
            self.rows[index][2] = "dropped"
            self.counters[counter] += self.rows[index][0] is not None
        return [(index, "dropped") for index in indexes]


class Machine(FifoIdentity):
    """The machine with letters for fingerprints."""

    letters = SharedMemory(256)

    def address_of(self, letter: str) -> int:
        self.letters.write(ord(letter), letter.encode())
        return self.letters.address + ord(letter)

    def enter(self, letter: str, now_us: int) -> None:
        enter(self.address, self.address_of(letter) if letter else 0, len(letter), now_us)

    def leave(self, letter: str) -> int | None:
        """Return how many were dropped before."""
        first = self.word(FIRST)
        number = leave(self.address, self.address_of(letter), 1)
        if number < 0:
            count_other(self.address, self.address_of(letter), 1)
            return None
        return number - first

    def pass_marker(self, number: int) -> int:
        first = self.word(FIRST)
        give_up(self.address, number, INFERRED_DROPS)
        return self.word(FIRST) - first

    def expire(self, now_us: int) -> int:
        first = self.word(FIRST)
        expire(self.address, now_us - TIMEOUT_US)
        return self.word(FIRST) - first


class Both:
    """Machine and twin side by side; every answer is compared."""

    def __init__(self) -> None:
        self.machine = Machine()
        self.twin = Twin()
        self.now_us = 0
        self.settled: list[tuple[int, str]] = []
        self.markers: list[tuple[int, int]] = []

    def do(self, kind: str, letter: str) -> None:
        if kind == "enter":
            self.machine.enter(letter, self.now_us)
            self.twin.enter(letter, self.now_us)
        elif kind == "leave":
            self._compare(self.machine.leave(letter), self.twin.leave(letter), has_passed=True)
        elif kind == "hold":
            self.machine.enter("", self.now_us)
            self.twin.hold(self.now_us)
        elif kind == "mark":
            self.markers.append((self.machine.word(NEXT), len(self.twin.rows)))
        elif kind == "marker":
            if self.markers:
                number, entered_count = self.markers.pop(0)
                self._compare(
                    self.machine.pass_marker(number), self.twin.pass_marker(entered_count), has_passed=False
                )
        else:
            self.now_us += TIMEOUT_US // 2
            self._compare(self.machine.expire(self.now_us), self.twin.expire(self.now_us), has_passed=False)
        assert self.machine.counters() == {name: self.twin.counters[name] for name in COUNTERS}
        assert self.machine.depth == len(self.twin.inside())

    def _compare(self, dropped: int | None, fates: list[tuple[int, str]] | None, *, has_passed: bool) -> None:
        if fates is None:
            assert dropped is None
            return
        assert dropped is not None
        first = len(self.settled)
        found = [(first + index, "dropped") for index in range(dropped)]
        if has_passed:
            found.append((first + dropped, "passed"))
        assert found == fates
        self.settled += found


EVENTS = [(kind, letter) for kind in ("enter", "leave") for letter in "ab"] + [
    ("hold", ""),
    ("mark", ""),
    ("marker", ""),
    ("wait", ""),
]


def test_small_world() -> None:
    """All sequences of four events over two fingerprints."""
    for events in itertools.product(EVENTS, repeat=4):
        both = Both()
        for kind, letter in events:
            both.do(kind, letter)


@given(st.lists(st.sampled_from([*EVENTS, ("enter", "c"), ("leave", "c"), ("leave", "x")]), max_size=60))
def test_any_sequence(events: Sequence[Event]) -> None:
    both = Both()
    for kind, letter in events:
        both.do(kind, letter)


@pytest.mark.parametrize("letters", ["abcde", "abab", "aabba", "aaaa", "abcab"])
def test_every_pattern_of_drops_keeps_bytes_and_order(letters: str) -> None:
    """Whatever a function in order drops: what is released is what came out, each as a packet with these bytes."""
    for kept in itertools.product((False, True), repeat=len(letters)):
        out = [letter for letter, is_kept in zip(letters, kept, strict=True) if is_kept]
        released, dropped = _run(letters, out)
        assert [letters[index] for index in released] == out
        assert released == sorted(set(released))
        assert sorted(released + dropped) == list(range(len(letters)))
        if len(set(letters)) == len(letters):
            assert released == [index for index, is_kept in enumerate(kept) if is_kept]


@pytest.mark.parametrize("letters", ["abcd", "aabc", "abab"])
def test_whatever_comes_out_in_whatever_order_nothing_wrong_is_released(letters: str) -> None:
    """Reordered, doubled, made up: a released packet has the bytes that came out, none twice, none out of order."""
    for size in range(len(letters) + 2):
        for out in itertools.product(sorted({*letters, "x"}), repeat=size):
            both = Both()
            for letter in letters:
                both.do("enter", letter)
            both.do("mark", "")
            released = []
            for letter in out:
                before = len(both.settled)
                both.do("leave", letter)
                released += [(index, letter) for index, fate in both.settled[before:] if fate == "passed"]
            both.do("marker", "")
            assert all(letters[index] == letter for index, letter in released)
            assert [index for index, _ in released] == sorted({index for index, _ in released})
            assert len(both.settled) == len(letters)


def _run(letters: str, out: Sequence[str]) -> tuple[list[int], list[int]]:
    machine = Machine()
    for letter in letters:
        machine.enter(letter, 0)
    number = machine.word(NEXT)
    released: list[int] = []
    dropped: list[int] = []
    at = 0
    for letter in out:
        count = machine.leave(letter)
        assert count is not None
        dropped += range(at, at + count)
        released.append(at + count)
        at += count + 1
    dropped += range(at, at + machine.pass_marker(number))
    return released, dropped


def test_a_marker_says_nothing_of_packets_behind_it() -> None:
    machine = Machine()
    machine.enter("a", 0)
    number = machine.word(NEXT)
    machine.enter("b", 0)
    assert machine.pass_marker(number) == 1
    assert machine.pass_marker(number) == 0
    assert machine.depth == 1


def test_the_first_of_equal_packets_is_found_whatever_number_it_has() -> None:
    machine = Machine(3 * INSIDE_MAX - 2)
    for letter in "abab":
        machine.enter(letter, 0)
    assert find(machine.address, machine.address_of("b"), 1) == 3 * INSIDE_MAX - 1
    assert find(machine.address, machine.address_of("x"), 1) == -1
    assert machine.leave("b") == 1
    assert find(machine.address, machine.address_of("b"), 1) == 3 * INSIDE_MAX + 1


def test_memory_of_what_was_given_up_is_bounded() -> None:
    machine = Machine()
    for letter in "a" + "b" * GIVEN_UP_MAX:
        machine.enter(letter, 0)
        machine.pass_marker(machine.word(NEXT))
    assert [machine.leave(letter) for letter in "abb"] == [None] * 3
    assert machine.counters()["unmatched"] == 1
    assert machine.counters()["overtaken"] == 2
