"""The BPF programs that mirror packets to NFs which only pass or drop, and merge the copies that come back.

Each packet of a step is kept in a *slot*, with a count of the copies that each branch still *owes*. A copy that comes
back must equal its slot's packet in every byte, and its branch must owe one. The copy that completes a packet goes on,
so nothing waits in a queue, and a dropped packet needs no time-out. Slots are reused in turn.

Identical packets share a slot, because their copies cannot be told apart. If ``waiting`` of them have not gone on and
fewer copies than that are owed, then some packet has passed every branch, however the copies are matched. So a drop is
never made up for by another branch's verdict on a retransmission. The price: if two branches drop the same packet, the
next identical one is lost too.

A hash of the packet only finds the slot. A slot's counts and generation share one word, which changes atomically.
"""

import socket
from collections.abc import Sequence
from typing import Final, NamedTuple

from apps.chains.agent.hosts.stages import tc_code as tc
from apps.chains.agent.hosts.stages.tc_code import SKB, STACK
from apps.chains.engine.plane.operators import BRANCHES_MAX
from nfvportal.datapath.linux import bpf_code as op
from nfvportal.datapath.linux.bpf import Instruction
from nfvportal.datapath.linux.bpf_code import Code
from nfvportal.datapath.plane.frame_ring import PACKET_MAX
from nfvportal.datapath.plane.records import LINE_BYTES, Record, room, word, words

# Twice what Suricata's ring holds.
SLOT_COUNT: Final = 4096
SAMPLE_COUNT, STEPS_MAX = 32, 128
# A packet that is still waiting after this time counts as dropped, and identical ones no longer share its slot.
DROPPED_AFTER_NS: Final = 1_000_000_000
# The bytes of a slot's state: one for each branch, then these two.
WAITING, _GENERATION = BRANCHES_MAX, BRANCHES_MAX + 1
_BUCKET_BITS, _SLOTS_TRIED, _ATTEMPTS = 16, 6, 16
# A NIC pads shorter frames with zeros.
_FRAME_MIN, _PADDED_MIN = 15, 60
# Registers that calls keep, and places on the stack.
_COPY, _SLOT, _NUMBER = 7, 8, 9
_KEY, _HASH, _BUCKET, _HEAD, _STATE, _NOW_NS, _FIRST_NS, _IS_COMPLETE = range(-8, -72, -8)


class Copy(Record):
    """A packet. Zeros fill its last line."""

    size_and_tag = word()
    frame = room(PACKET_MAX + LINE_BYTES)


class Slot(Record):
    """A packet in a step, or several identical ones."""

    state = word()
    step = word()
    hash = word()
    previous = word()  # the number of the slot before it in its bucket
    entered_ns = word()
    first_ns = word()  # when it entered the row
    copy = room(Copy.BYTES)
    padding = room(0, align=LINE_BYTES)


class Timing(Record):
    """Of a branch, or of the whole row."""

    count = word()
    samples_ns = words(SAMPLE_COUNT)


class StepTotals(Record):
    """One step."""

    entered = word(align=LINE_BYTES)
    lost = word()  # too long, too many identical ones, or two CPUs at one bucket
    given_up = words(WAITING + 1)  # the counts of the slots that were reused
    timings = room(BRANCHES_MAX * Timing.BYTES)


class Totals(Record):
    """One row."""

    next_number = word()  # of a slot; it starts at ``SLOT_COUNT``, so that empty buckets are out of date
    buckets = room(4 << _BUCKET_BITS, align=LINE_BYTES)  # the number of each one's newest slot
    others = words(256)  # by NF index: the frames that came out and matched no slot
    strays = words(256)  # the IP unicast among them
    steps = room(STEPS_MAX * StepTotals.BYTES)


class Maps(NamedTuple):
    """Descriptors. ``copy`` has the current packet of each CPU."""

    totals: int
    slots: int
    copy: int


class Branch(NamedTuple):
    """An NF in one direction. Its packets are sent by ``target``, which may lead into another namespace."""

    operator: int
    nf_index: int
    target: int
    is_peer: bool


class Step(NamedTuple):
    """``taps`` get copies that never return. A direction's last step has no branches, and leads to ``exit``."""

    branches: tuple[Branch, ...]
    taps: tuple[Branch, ...]
    exit: int = 0


def totals_at(step: int) -> int:
    """Return the offset of a step's totals."""
    return Totals.steps + step * StepTotals.BYTES


def timing_at(step: int, branch: int) -> int:
    """Return the offset of a branch's timing; in a last step, branch 0 is the whole row."""
    return totals_at(step) + StepTotals.timings + branch * Timing.BYTES


def mirror_program(maps: Maps, steps: Sequence[Step], first: int) -> list[Instruction]:
    """Return the program for all that enters a row in one direction."""
    code = Code()
    _begin(code)
    code.do(op.STORE_64, STACK, 0, _FIRST_NS)
    if steps[first].branches:
        _read_packet(code, maps, "unreadable")
    _enter(code, maps, steps[first], first, is_ingress=True)
    if steps[first].branches:
        code.place("unreadable")
        tc.count(code, maps.totals, totals_at(first) + StepTotals.lost)
        code.leave(tc.DROP)
    return code.instructions()


def merge_program(
    maps: Maps, steps: Sequence[Step], places: Sequence[tuple[int, int]], others: int
) -> list[Instruction]:
    """Return the program for all that comes out of an NF.

    Args:
        places: the NF's step and branch, in each direction that comes out here.
        others: the interface that leads other frames to user space; 0 if they are on their way there, at an egress.
    """
    code = Code()
    _begin(code)
    _read_packet(code, maps, "other")
    for number, branch in places:
        missing = f"not of step {number}"
        _find(code, maps, number, branch, missing)
        _settle(code, steps[number], number, branch, missing)
        code.do(op.LOAD_64, 3, _SLOT, Slot.entered_ns)
        _note_time(code, maps, timing_at(number, branch))
        code.do(op.LOAD_64, 1, STACK, _IS_COMPLETE)
        code.jump_if(op.IF_EQUAL, 1, "taken", value=0)
        _enter(code, maps, steps[number + 1], number + 1, is_ingress=bool(others))
        code.place(missing)
    code.do(op.LOAD_8, 1, _COPY, Copy.frame)
    code.jump_if(op.IF_ANY_BIT, 1, "other", value=1)
    code.do(op.LOAD_32, 1, SKB, tc.PROTOCOL)
    code.jump_if(op.IF_EQUAL, 1, "stray", value=socket.htons(0x0800))
    code.jump_if(op.IF_UNLIKE, 1, "other", value=socket.htons(0x86DD))
    code.place("stray")
    number, branch = places[0]
    tc.count(code, maps.totals, Totals.strays + 8 * steps[number].branches[branch].nf_index)
    code.place("other")
    tc.count(code, maps.totals, Totals.others + 8 * steps[number].branches[branch].nf_index)
    if others:
        tc.redirect(code, others)
    else:
        code.leave(tc.NEXT_PROGRAM)
    code.place("taken")
    code.leave(tc.TAKEN)
    return code.instructions()


def _begin(code: Code) -> None:
    """Keep the packet, and leave the time in register 0."""
    code.do(op.COPY, SKB, 1)
    code.call(tc.NOW)
    code.do(op.STORE_64, STACK, 0, _NOW_NS)


def _read_packet(code: Code, maps: Maps, failed: str) -> None:
    """Copy the packet to ``_COPY``, and hash it."""
    code.do(op.PUT_32, STACK, offset=_KEY, value=0)
    tc.look_up(code, maps.copy, _KEY)
    code.jump_if(op.IF_EQUAL, 0, failed, value=0)
    code.do(op.COPY, _COPY, 0)
    _copy_frame(code, _COPY, Copy.frame, failed)
    code.do(op.LOAD_32, 3, SKB, tc.LENGTH)
    code.jump_if(op.IF_ABOVE, 3, "padded", value=_PADDED_MIN)
    code.do(op.SET, 3, value=_PADDED_MIN)
    code.place("padded")
    code.do(op.COPY, 1, 3)
    code.do(op.LOAD_32, 2, SKB, tc.HAS_TAG)
    code.jump_if(op.IF_EQUAL, 2, "untagged", value=0)
    for field, shift in ((tc.TAG, 16), (tc.TAG_TYPE, 32)):
        code.do(op.LOAD_32, 2, SKB, field)
        code.do(op.SHIFT_LEFT, 2, value=shift)
        code.do(op.OR_THAT, 1, 2)
    code.place("untagged")
    code.do(op.STORE_64, _COPY, 1, Copy.size_and_tag)
    # Fletcher's two sums. Registers come from memory again, or the verifier would follow each length by itself.
    code.do(op.LOAD_64, 1, _COPY, Copy.size_and_tag)
    code.do(op.COPY, 2, 1)
    _load_size(code, 3)
    for at in range(0, PACKET_MAX, 8):
        if at and not at % LINE_BYTES:
            code.jump_if(op.IF_AT_MOST, 3, "summed", value=at)
        code.do(op.LOAD_64, 4, _COPY, Copy.frame + at)
        code.do(op.ADD_THAT, 1, 4)
        code.do(op.ADD_THAT, 2, 1)
    code.place("summed")
    _mix(code, 2)
    code.do(op.ADD_THAT, 1, 2)
    code.do(op.STORE_64, STACK, 1, _HASH)


def _copy_frame(code: Code, base: int, at: int, failed: str) -> None:
    """Write the packet's bytes, and a line of zeros. This overwrites ``_NUMBER``."""
    code.do(op.LOAD_32, _NUMBER, SKB, tc.LENGTH)
    code.jump_if(op.IF_LESS, _NUMBER, failed, value=_FRAME_MIN)
    code.jump_if(op.IF_ABOVE, _NUMBER, failed, value=PACKET_MAX)
    code.do(op.COPY, 1, SKB)
    code.do(op.SET, 2, value=0)
    code.point(3, base, at)
    code.do(op.COPY, 4, _NUMBER)
    code.call(tc.LOAD_BYTES)
    code.jump_if(op.IF_UNLIKE, 0, failed, value=0)
    code.do(op.COPY, 1, base)
    code.do(op.ADD_THAT, 1, _NUMBER)
    for offset in range(at, at + LINE_BYTES, 8):
        code.do(op.PUT_64, 1, offset=offset)


def _load_size(code: Code, target: int) -> None:
    code.do(op.LOAD_64, target, _COPY, Copy.size_and_tag)
    code.do(op.AND, target, value=0xFFFF)


def _mix(code: Code, register: int) -> None:
    """This overwrites register 4."""
    code.do(op.COPY, 4, register)
    code.do(op.SHIFT_RIGHT, 4, value=32)
    code.do(op.XOR_THAT, register, 4)
    code.set_64(4, tc.MIXING_FACTOR)
    code.do(op.MULTIPLY_THAT, register, 4)


def _byte(code: Code, target: int, state: int, place: int) -> None:
    code.do(op.COPY, target, state)
    code.do(op.SHIFT_RIGHT, target, value=8 * place)
    code.do(op.AND, target, value=0xFF)


def _find_slot(code: Code, maps: Maps, failed: str) -> None:
    """Point ``_SLOT`` to the slot with ``_NUMBER``."""
    code.do(op.COPY, 1, _NUMBER)
    code.do(op.AND, 1, value=SLOT_COUNT - 1)
    code.do(op.STORE_32, STACK, 1, _KEY)
    tc.look_up(code, maps.slots, _KEY)
    code.jump_if(op.IF_EQUAL, 0, failed, value=0)
    code.do(op.COPY, _SLOT, 0)


def _find(code: Code, maps: Maps, step: int, place: int, missing: str) -> None:
    """Fall through with the packet's slot in a step, if a count in it is above 0. ``_STATE`` gets its state."""
    name = f"{missing}: "
    code.do(op.LOAD_64, 1, STACK, _HASH)
    code.do(op.ADD, 1, value=step)
    _mix(code, 1)
    code.do(op.SHIFT_RIGHT, 1, value=64 - _BUCKET_BITS)
    code.do(op.SHIFT_LEFT, 1, value=2)
    code.load_memory(2, maps.totals, Totals.buckets)
    code.do(op.ADD_THAT, 2, 1)
    code.do(op.STORE_64, STACK, 2, _BUCKET)
    code.load_shared(_NUMBER, 2, size=op.LOAD_32)  # before ``next_number``
    code.do(op.STORE_64, STACK, _NUMBER, _HEAD)
    for attempt in range(_SLOTS_TRIED):
        code.load_memory(1, maps.totals, Totals.next_number)
        code.do(op.LOAD_64, 1, 1)
        code.do(op.SUBTRACT_32, 1, _NUMBER)
        code.jump_if(op.IF_ABOVE, 1, missing, value=SLOT_COUNT)
        _find_slot(code, maps, missing)
        code.load_shared(3, _SLOT, Slot.state)  # first: its generation vouches for all that is read later
        code.do(op.LOAD_64, _NUMBER, _SLOT, Slot.previous)
        code.do(op.LOAD_64, 1, _SLOT, Slot.hash)
        code.do(op.LOAD_64, 2, STACK, _HASH)
        code.jump_if(op.IF_UNLIKE_THAT, 1, f"{name}{attempt}", 2)
        code.do(op.LOAD_64, 1, _SLOT, Slot.step)
        code.jump_if(op.IF_UNLIKE, 1, f"{name}{attempt}", value=step)
        _byte(code, 1, 3, place)
        code.jump_if(op.IF_UNLIKE, 1, f"{name}found", value=0)
        code.place(f"{name}{attempt}")
    code.jump(missing)
    code.place(f"{name}found")
    code.do(op.STORE_64, STACK, 3, _STATE)
    _load_size(code, 3)
    for at in range(-8, PACKET_MAX, 8):
        if at > 0 and not at % LINE_BYTES:
            code.jump_if(op.IF_AT_MOST, 3, f"{name}equal", value=at)
        if at == -8 or not at % LINE_BYTES:
            code.do(op.SET, 4, value=0)
        code.do(op.LOAD_64, 1, _COPY, Copy.frame + at)
        code.do(op.LOAD_64, 2, _SLOT, Slot.copy + Copy.frame + at)
        code.do(op.XOR_THAT, 1, 2)
        code.do(op.OR_THAT, 4, 1)
        if not (at + 8) % LINE_BYTES:
            code.jump_if(op.IF_UNLIKE, 4, missing, value=0)
    code.place(f"{name}equal")


def _begin_change(code: Code, name: str, place: int, missing: str) -> None:
    """Load the slot's state into register 0, and a count that is above 0 into register 1."""
    code.do(op.SET, _NUMBER, value=0)
    code.place(name)
    code.do(op.LOAD_64, 0, _SLOT, Slot.state)
    code.do(op.LOAD_64, 1, STACK, _STATE)
    code.do(op.XOR_THAT, 1, 0)
    code.do(op.SHIFT_RIGHT, 1, value=8 * _GENERATION)
    code.jump_if(op.IF_UNLIKE, 1, missing, value=0)
    _byte(code, 1, 0, place)
    code.jump_if(op.IF_EQUAL, 1, missing, value=0)


def _end_change(code: Code, name: str, failed: str) -> None:
    """Store register 2 as the state, or begin again if another CPU has changed that."""
    code.do(op.COPY, 1, 0)
    code.do(op.EXCHANGE, _SLOT, 2, Slot.state, op.IS_COMPARE_EXCHANGE)
    code.jump_if(op.IF_EQUAL_THAT, 0, f"{name}: done", 1)
    code.do(op.ADD, _NUMBER, value=1)
    code.jump_if(op.IF_LESS, _NUMBER, name, value=_ATTEMPTS)
    code.jump(failed)
    code.place(f"{name}: done")


def _settle(code: Code, step: Step, number: int, branch: int, missing: str) -> None:
    """Note that a branch has returned a copy, and set ``_IS_COMPLETE``."""
    name = f"settle {number}"
    code.do(op.LOAD_64, 1, _SLOT, Slot.first_ns)
    code.do(op.STORE_64, STACK, 1, _FIRST_NS)
    _begin_change(code, name, branch, missing)
    code.set_64(2, -(1 << 8 * branch))
    code.do(op.ADD_THAT, 2, 0)
    code.do(op.SET, 3, value=0)
    for place in range(len(step.branches)):
        _byte(code, 1, 2, place)
        code.do(op.ADD_THAT, 3, 1)
    _byte(code, 1, 2, WAITING)
    code.do(op.PUT_64, STACK, offset=_IS_COMPLETE, value=0)
    code.jump_if(op.IF_AT_MOST_THAT, 1, f"{name}: owed", 3)
    code.do(op.PUT_64, STACK, offset=_IS_COMPLETE, value=1)
    code.set_64(1, 1 << 8 * WAITING)
    code.do(op.SUBTRACT_THAT, 2, 1)
    code.place(f"{name}: owed")
    _end_change(code, name, missing)


def _note_time(code: Code, maps: Maps, at: int) -> None:
    """Add the time since that in register 3 to a ``Timing``."""
    code.do(op.LOAD_64, 4, STACK, _NOW_NS)
    code.do(op.SUBTRACT_THAT, 4, 3)
    tc.count(code, maps.totals, at + Timing.count)
    code.do(op.AND, 2, value=SAMPLE_COUNT - 1)
    code.do(op.SHIFT_LEFT, 2, value=3)
    code.do(op.ADD_THAT, 1, 2)
    code.do(op.STORE_64, 1, 4, Timing.samples_ns)


def _enter(code: Code, maps: Maps, step: Step, number: int, *, is_ingress: bool) -> None:
    """End the program: send the packet into a step."""
    lost = f"lost at {number}"
    if step.branches:
        _keep(code, maps, step, number, lost)
    tc.count(code, maps.totals, totals_at(number) + StepTotals.entered)
    for branch in (*step.taps, *step.branches[:-1]):
        tc.send_copy(code, branch.target)
    if not step.branches:
        code.do(op.LOAD_64, 3, STACK, _FIRST_NS)
        _note_time(code, maps, timing_at(number, 0))
        tc.redirect(code, step.exit)
        return
    last = step.branches[-1]
    tc.redirect(code, last.target, helper=tc.REDIRECT_PEER if is_ingress and last.is_peer else tc.REDIRECT)
    code.place(lost)
    tc.count(code, maps.totals, totals_at(number) + StepTotals.lost)
    code.leave(tc.DROP)


def _keep(code: Code, maps: Maps, step: Step, number: int, lost: str) -> None:
    """Note that each branch owes a copy of the packet."""
    counts = sum(1 << 8 * place for place in (*range(len(step.branches)), WAITING))
    new, share = f"new at {number}", f"share at {number}"
    _find(code, maps, number, WAITING, new)
    code.do(op.LOAD_64, 1, _SLOT, Slot.entered_ns)
    code.do(op.ADD, 1, value=DROPPED_AFTER_NS)
    code.do(op.LOAD_64, 2, STACK, _NOW_NS)
    code.jump_if(op.IF_LESS_THAT, 1, new, 2)
    _begin_change(code, share, WAITING, new)
    code.jump_if(op.IF_EQUAL, 1, lost, value=0xFF)
    code.set_64(2, counts)
    code.do(op.ADD_THAT, 2, 0)
    _end_change(code, share, lost)
    code.do(op.LOAD_64, 1, STACK, _NOW_NS)
    code.do(op.STORE_64, _SLOT, 1, Slot.entered_ns)
    code.jump(f"kept at {number}")
    code.place(new)
    _take_slot(code, maps, number, lost)
    for field, source in (
        (Slot.hash, _HASH),
        (Slot.previous, _HEAD),
        (Slot.entered_ns, _NOW_NS),
        (Slot.first_ns, _FIRST_NS),
    ):
        code.do(op.LOAD_64, 1, STACK, source)
        code.do(op.STORE_64, _SLOT, 1, field)
    code.do(op.PUT_64, _SLOT, offset=Slot.step, value=number)
    code.do(op.LOAD_64, 1, _COPY, Copy.size_and_tag)
    code.do(op.STORE_64, _SLOT, 1, Slot.copy + Copy.size_and_tag)
    _copy_frame(code, _SLOT, Slot.copy + Copy.frame, lost)
    code.set_64(1, counts)
    code.do(op.EXCHANGE, _SLOT, 1, Slot.state, op.IS_FETCH_ADD)
    # The slot joins its bucket unless that has changed since the search: the other packet might be identical.
    code.do(op.LOAD_64, 1, STACK, _BUCKET)
    code.do(op.LOAD_64, 2, STACK, _STATE)
    code.do(op.LOAD_64, 3, STACK, _HEAD)
    code.do(op.COPY, 0, 3)
    code.do(op.EXCHANGE_32, 1, 2, 0, op.IS_COMPARE_EXCHANGE)
    code.jump_if(op.IF_EQUAL_THAT, 0, f"kept at {number}", 3)
    code.set_64(1, -counts)
    code.do(op.ATOMIC_ADD, _SLOT, 1, Slot.state)
    code.jump(lost)
    code.place(f"kept at {number}")


def _take_slot(code: Code, maps: Maps, number: int, failed: str) -> None:
    """Empty the next slot, and count what it still waited for. ``_STATE`` gets its number."""
    done = f"emptied at {number}"
    tc.count(code, maps.totals, Totals.next_number)
    code.do(op.COPY, _NUMBER, 2)
    code.do(op.STORE_64, STACK, _NUMBER, _STATE)
    _find_slot(code, maps, failed)
    code.do(op.SHIFT_RIGHT, _NUMBER, value=SLOT_COUNT.bit_length() - 1)
    code.do(op.SHIFT_LEFT, _NUMBER, value=8 * _GENERATION)
    code.do(op.EXCHANGE, _SLOT, _NUMBER, Slot.state, op.IS_EXCHANGE)
    _byte(code, 1, _NUMBER, WAITING)
    code.jump_if(op.IF_EQUAL, 1, done, value=0)
    code.do(op.LOAD_64, 2, _SLOT, Slot.step)
    code.do(op.AND, 2, value=STEPS_MAX - 1)
    code.do(op.SET, 1, value=StepTotals.BYTES)
    code.do(op.MULTIPLY_THAT, 2, 1)
    code.load_memory(3, maps.totals, Totals.steps)
    code.do(op.ADD_THAT, 3, 2)
    for place in range(WAITING + 1):
        _byte(code, 1, _NUMBER, place)
        code.do(op.ATOMIC_ADD, 3, 1, StepTotals.given_up + 8 * place)
    code.place(done)
