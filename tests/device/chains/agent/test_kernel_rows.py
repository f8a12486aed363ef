"""The kernel's mirror and merge, with the test in the place of each NF: quick enough for an emulated machine."""

import os
import socket
import subprocess
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import pytest

from apps.chains.agent.hosts.stages import row_programs
from apps.chains.agent.hosts.stages.links import Wire
from apps.chains.agent.hosts.stages.row import Member, Row
from apps.chains.engine.packets.frame_builder import FrameParts, build_frame
from apps.chains.engine.packets.protocols import UDP
from nfvportal.datapath.linux import bpf_code
from nfvportal.datapath.linux.commands import run_command
from nfvportal.datapath.linux.descriptors import readable
from nfvportal.datapath.linux.syscalls import die_with_parent, inside_network, write_sysctls
from nfvportal.datapath.plane.frame_ring import PACKET_MAX
from nfvportal.datapath.plane.packet_socket import PacketSocket
from tests.device.in_namespace import in_namespace
from tests.support.old_kernel import refuse_new_features
from tests.support.waiting import PATIENCE_S, wait_until

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="BPF needs root")
NAME, LAN, WAN = "nfv-00000001", 0, 1
LINKS = "".join(
    f"link add {outer} mtu 9216 up type veth peer name {inner} mtu 9216\nlink set {inner} up\n"
    for outer, inner in (("entry", "in"), ("exit", "out"))
)


def packet(number=0, size=100, **more):
    payload = number.to_bytes(4) * (size // 4) + bytes(size % 4)
    return build_frame(FrameParts(bytes((10, 0, 0, 1)), bytes((10, 0, 0, 2)), UDP, payload, 1, 2, **more))


def read(opened, count):
    found = []
    while len(found) < count:
        assert readable([opened], PATIENCE_S)
        found += opened.frames()
    return found


class Program:
    """A namespace like a program's. ``proxy`` gets what the row leaves to user space."""

    def __init__(self, resources):
        self.process = resources.enter_context(
            subprocess.Popen(
                ["unshare", "-n", "sh", "-c", "echo; exec cat"],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                preexec_fn=die_with_parent,
            )
        )
        self.process.stdout.readline()
        with Path(f"/proc/{self.process.pid}/ns/net").open() as space, inside_network(space.fileno()):
            write_sysctls({f"net/ipv6/conf/{name}/disable_ipv6": "1" for name in ("all", "default")})
            run_command(["ip", "-batch", "-"], LINKS)
            self.input, self.output, self.proxy = (
                PacketSocket("in"),
                PacketSocket("out", 0),
                PacketSocket("exit"),
            )

    def expect(self, *frames):
        assert read(self.input, len(frames)) == list(frames)

    def passes(self, *frames):
        for frame in frames:
            self.output.send(frame)


class Bed:
    """Steps of programs, by their numbers; return traffic passes them one by one, backwards."""

    def __init__(self, resources, steps, passive=()):
        os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})  # a veth keeps the order of one CPU only
        self.programs = [Program(resources) for step in steps for _ in step]
        members = [Member(at + 1, at, at in passive, one.process.pid) for at, one in enumerate(self.programs)]
        wire = resources.enter_context(closing(Wire(NAME, is_segmenting=True)))
        directions = {
            LAN: [[members[at] for at in step] for step in steps],
            WAN: [[one] for one in members[::-1]],
        }
        self.row = resources.enter_context(closing(Row(NAME, wire, directions)))
        self.ports, self._marks = [PacketSocket(end) for end in wire.outer], iter(range(1 << 20, 1 << 21))

    def send(self, *frames, side=LAN):
        for frame in frames:
            self.ports[side].send(frame)

    def output(self):
        """Return what has come out at the WAN port: all that is before a new packet which everybody passes."""
        self.send(mark := packet(next(self._marks)))
        for program in self.programs:
            while read(program.input, 1)[-1] != mark:
                pass
            program.passes(mark)
        found = []
        while mark not in found:
            found += read(self.ports[WAN], 1)
        return found[:-1]


@contextmanager
def bed_of(*steps, **options):
    with ExitStack() as resources:
        yield Bed(resources, steps, **options)


@pytest.mark.parametrize("variant", ["plain", "old kernel", "barriers of Arm"])
@in_namespace
def test_a_packet_goes_on_once_every_branch_has_passed_it(variant):
    if variant == "old kernel":
        refuse_new_features()
    bpf_code._REORDERS_LOADS |= variant == "barriers of Arm"
    with bed_of([0, 1], [2], [3], passive=[2]) as bed:
        one, two, tap, last = bed.programs
        sizes = [*range(140), 1471, 1472, 2005, 2006]
        frames = [packet(size, size) for size in sizes] + [packet(tag=7), packet(tag=8)]
        bed.send(*frames, packet(size=PACKET_MAX - 41))
        for program in (one, two):
            program.expect(*frames)
        one.passes(*frames[1:])
        two.passes(*frames[:-1])
        for program in (tap, last):
            program.expect(*frames[1:-1])
        last.passes(*frames[2:-1])
        assert read(bed.ports[WAN], len(frames) - 3) == frames[2:-1]

        bed.send(frames[5], side=WAN)
        for program in (last, tap, two, one):
            program.expect(frames[5])
            program.passes(*[frames[5]] * (program is not tap))
        assert read(bed.ports[LAN], 1) == [frames[5]]

        row_programs.DROPPED_AFTER_NS = 0
        whole, by_nf = bed.row.take_tallies(LAN)
        assert whole[:3] == (len(frames) + 1, len(frames) - 3, 4)
        count = len(frames)
        assert {branch.nf_index: tally[:3] for branch, tally in by_nf.items()} == {
            0: (count, count - 1, 1),
            1: (count, count - 1, 1),
            2: (count - 2, count - 2, 0),
            3: (count - 2, count - 3, 1),
        }
        assert len(whole.latencies_us) == row_programs.SAMPLE_COUNT
        assert min(whole.latencies_us) > 0
        assert bed.row.take_tallies(LAN)[0] == (0, 0, 0, [])


@in_namespace
def test_identical_packets_never_make_up_for_a_drop():
    row_programs.DROPPED_AFTER_NS = 2**31 - 1
    with bed_of([0, 1]) as bed:
        one, two = bed.programs
        bed.send(*[packet(1)] * 3)
        one.passes(*[packet(1)] * 3)
        two.passes(*[packet(1)] * 3)
        assert bed.output() == [packet(1)] * 3

        # Each branch drops another one of two.
        bed.send(packet(2))
        one.passes(packet(2))
        bed.send(packet(2))
        two.passes(packet(2))
        assert bed.output() == []

        # A drop, a retransmission that is dropped too, and one that passes.
        for _ in range(2):
            bed.send(packet(3))
            one.passes(packet(3))
        assert bed.output() == []
        bed.send(packet(3))
        two.passes(packet(3))
        assert bed.output() == [], "the first branch has yet to pass it"
        one.passes(packet(3))
        assert bed.output() == [packet(3)]


@in_namespace
def test_what_a_branch_repeats_changes_or_invents_is_left_to_user_space():
    with bed_of([0, 1]) as bed:
        one, two = bed.programs
        bed.send(frame := packet(1, 1000))
        one.passes(frame, frame)
        changed = [frame[:at] + bytes([frame[at] ^ 2]) + frame[at + 1 :] for at in (0, 22, 63, 64, 1041)]
        # These words leave both sums of the hash as they are.
        words = [int.from_bytes(frame[at : at + 8], "little") for at in (512, 520, 528)]
        collision = b"".join(
            ((word + step) % 2**64).to_bytes(8, "little")
            for word, step in zip(words, (1, -2, 1), strict=True)
        )
        others = [
            *changed,
            frame[:512] + collision + frame[536:],
            frame + b"\0",
            frame[:-1],
            packet(1, 1000, tag=3),
        ]
        two.passes(*others)
        assert read(one.proxy, 1) == [frame]
        assert read(two.proxy, len(others)) == others
        assert bed.output() == []
        assert (bed.row.take_strays(0), bed.row.take_strays(1)) == (1, len(others))

        bed.send(short := packet(2, 4))
        one.passes(short)
        two.passes(short.ljust(60, b"\0"))
        assert bed.output() == [short.ljust(60, b"\0")], "a NIC's padding changes nothing"


@in_namespace
def test_a_full_table_or_a_crash_passes_nothing():
    with bed_of([0, 1]) as bed:
        one, two = bed.programs
        frames = [packet(number) for number in range(row_programs.SLOT_COUNT + 10)]
        for frame in frames:
            bed.send(frame)
            for program in (one, two):
                program.expect(frame)
            one.passes(frame)
        two.passes(*frames[:10], frames[-1])
        assert bed.output() == [frames[-1]], "the others' slots were reused"
        assert bed.row.take_tallies(LAN)[0].dropped >= 11

        two.process.kill()
        for opened in (two.input, two.output, two.proxy):
            opened.close()
        two.process.wait()
        bed.send(packet(1 << 30))
        one.expect(packet(1 << 30))
        one.passes(packet(1 << 30), packet(1 << 30))
        assert read(one.proxy, 1) == [packet(1 << 30)]
        bed.row.close()
        bed.send(packet(1 << 31))
        wait_until(
            lambda: not any(name.startswith(f"{NAME}s") for _, name in socket.if_nameindex()), "it is gone"
        )
        assert not list(bed.ports[WAN].frames())
