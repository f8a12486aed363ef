"""The maps and programs of one row, and what they have counted; see ``row_programs``."""

import os
import struct
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, suppress
from typing import NamedTuple

from apps.chains.agent.hosts.stages import row_programs as programs
from apps.chains.agent.hosts.stages.links import Wire
from apps.chains.agent.hosts.stages.program_links import ProgramLink
from apps.chains.agent.hosts.stages.row_programs import (
    SAMPLE_COUNT,
    SLOT_COUNT,
    WAITING,
    Branch,
    Slot,
    Step,
    StepTotals,
    Timing,
    Totals,
    timing_at,
    totals_at,
)
from apps.chains.agent.hosts.stages.tc_code import shared_array
from nfvportal.datapath.linux import bpf
from nfvportal.datapath.linux.bpf_ingress import attached


class Member(NamedTuple):
    """An NF of a row, in one direction: a program's process, or the wire of an appliance's switch."""

    operator: int
    nf_index: int
    is_passive: bool
    pid: int = 0
    wire: Wire | None = None


class Tally(NamedTuple):
    """What happened to packets at an NF, or in a whole direction."""

    entered: int
    passed: int
    dropped: int
    latencies_us: list[float]


class Row:
    """Forwards between the ends of a wire until it is closed.

    Args:
        directions: the steps of each, by the side at which its packets enter.

    Raises:
        OSError: the kernel refuses, or a program has ended.
    """

    def __init__(self, name: str, wire: Wire, directions: Mapping[int, Sequence[Sequence[Member]]]) -> None:
        self._steps: list[Step] = []
        self._numbers: dict[int, range] = {}  # of each side's steps
        self._links: dict[int, ProgramLink] = {}
        self._told: Counter[object] = Counter()
        self._checks: list[Callable[[], bool]] = []
        with ExitStack() as self._resources:
            totals, self._totals = shared_array(self._resources, "nfv_totals", Totals.BYTES)
            slots, self._slots = shared_array(self._resources, "nfv_slots", Slot.BYTES, SLOT_COUNT)
            copy = bpf.per_cpu_array("nfv_copy", programs.Copy.BYTES, 1)
            self._resources.callback(os.close, copy)
            struct.pack_into("=q", self._totals, Totals.next_number, SLOT_COUNT + 1)
            for side, steps in directions.items():
                self._add_steps(name, side, steps, wire.inner_indexes[1 - side])
            self._attach(programs.Maps(totals, slots, copy), wire, directions)
            self._resources = self._resources.pop_all()

    def _add_steps(self, name: str, side: int, steps: Sequence[Sequence[Member]], exit: int) -> None:
        """Passive NFs get their copies when packets enter the next step."""
        first, taps = len(self._steps), list[Branch]()
        for members in steps:
            taps += (self._branch(name, side, one) for one in members if one.is_passive)
            if branches := tuple(self._branch(name, side, one) for one in members if not one.is_passive):
                self._steps.append(Step(branches, tuple(taps)))
                taps = []
        self._steps.append(Step((), tuple(taps), exit))
        self._numbers[side] = range(first, len(self._steps))

    def _branch(self, name: str, side: int, member: Member) -> Branch:
        operator, index = member.operator, member.nf_index
        if member.wire:
            return Branch(operator, index, member.wire.outer_indexes[side], is_peer=False)
        if index not in self._links:
            self._links[index] = ProgramLink(
                name, index, member.pid, self._resources, is_passive=member.is_passive
            )
        return Branch(operator, index, self._links[index].target, is_peer=True)

    def _attach(
        self, maps: programs.Maps, wire: Wire, directions: Mapping[int, Sequence[Sequence[Member]]]
    ) -> None:
        # By the interface where copies return, and the one to user space.
        places: dict[tuple[int, int], list[tuple[int, int]]] = defaultdict(list)
        for side, numbers in self._numbers.items():
            wires = {one.nf_index: one.wire for members in directions[side] for one in members}
            for number in numbers:
                for position, branch in enumerate(self._steps[number].branches):
                    own, link = wires[branch.nf_index], self._links.get(branch.nf_index)
                    ends = (
                        (link.target, link.others) if link else (own.inner_indexes[1 - side] if own else 0, 0)
                    )
                    places[ends].append((number, position))
        attach = self._resources.enter_context
        for (interface, others), own_places in places.items():
            code = programs.merge_program(maps, self._steps, own_places, others)
            self._checks.append(attach(attached(interface, "nfv_merge", code, is_egress=not others)))
        for link in self._links.values():
            self._checks += link.start()
        for side, numbers in self._numbers.items():
            code = programs.mirror_program(maps, self._steps, numbers[0])
            self._checks.append(attach(attached(wire.inner_indexes[side], "nfv_mirror", code)))

    @property
    def is_attached(self) -> bool:
        """Whether its programs are still on the machine's interfaces."""
        return all(check() for check in self._checks)

    def take_strays(self, nf_index: int) -> int:
        """Return how many IP packets an NF has put out since the last call that the row did not wait for."""
        return self._growth_at(Totals.strays + 8 * nf_index)

    def output_count(self, nf_index: int) -> int:
        """Return how many frames an NF has put out so far, its proxy's too."""
        places = [
            timing_at(number, place) + Timing.count
            for number, step in enumerate(self._steps)
            for place, branch in enumerate(step.branches)
            if branch.nf_index == nf_index
        ]
        return sum(map(self._word, (Totals.others + 8 * nf_index, *places)))

    def take_tallies(self, side: int) -> tuple[Tally, dict[Branch, Tally]]:
        """Return what has happened in a direction since the last call: in all, and at each NF."""
        numbers, by_nf = self._numbers[side], dict[Branch, Tally]()
        # In this order, a slot that is reused meanwhile is not counted twice.
        given_up = {
            (number, place): self._word(totals_at(number) + StepTotals.given_up + 8 * place)
            for number in numbers
            for place in range(WAITING + 1)
        }
        overdue = self._overdue()
        drops = {key: self._growth(key, count + overdue[key]) for key, count in given_up.items()}
        entered = [self._growth_at(totals_at(number) + StepTotals.entered) for number in numbers]
        lost = [self._growth_at(totals_at(number) + StepTotals.lost) for number in numbers]
        for number, count in zip(numbers, entered, strict=True):
            by_nf |= {tap: Tally(count, count, 0, []) for tap in self._steps[number].taps}
            for place, branch in enumerate(self._steps[number].branches):
                passed, latencies_us = self._take_timing(timing_at(number, place))
                by_nf[branch] = Tally(count, passed, drops[number, place], latencies_us)
        passed, latencies_us = self._take_timing(timing_at(numbers[-1], 0))
        dropped = sum(lost) + sum(drops[number, WAITING] for number in numbers)
        return Tally(entered[0] + lost[0], passed, dropped, latencies_us), by_nf

    def _overdue(self) -> Counter[tuple[int, int]]:
        """Return the counts of the slots that have waited too long, by step and place."""
        found, before_ns = Counter[tuple[int, int]](), time.monotonic_ns() - programs.DROPPED_AFTER_NS
        with memoryview(self._slots) as view, view.cast("Q") as all_words:
            states = all_words[: SLOT_COUNT * Slot.BYTES // 8 : Slot.BYTES // 8].tolist()
            for number in [number for number, state in enumerate(states) if state >> 8 * WAITING & 0xFF]:
                at, state = number * Slot.BYTES // 8, states[number]
                if all_words[at + Slot.entered_ns // 8] < before_ns:
                    step = all_words[at + Slot.step // 8]
                    found.update({(step, place): state >> 8 * place & 0xFF for place in range(WAITING + 1)})
        return found

    def _take_timing(self, at: int) -> tuple[int, list[float]]:
        count = self._growth_at(at + Timing.count)
        end = self._told[at + Timing.count]
        places = (
            at + Timing.samples_ns + number % SAMPLE_COUNT * 8
            for number in range(end - min(count, SAMPLE_COUNT), end)
        )
        return count, [round(max(0, self._word(place)) / 1000, 1) for place in places]

    def _word(self, at: int) -> int:
        return int(struct.unpack_from("=q", self._totals, at)[0])

    def _growth_at(self, at: int) -> int:
        return self._growth(at, self._word(at))

    def _growth(self, key: object, total: int) -> int:
        growth = max(0, total - self._told[key])
        self._told[key] += growth
        return growth

    def close(self) -> None:
        """Detach everything. The interfaces of a program that has ended may be gone already."""
        with suppress(OSError):
            self._resources.close()
