"""Brings offloaded UDP (``UDP_SEGMENT``, UDP GRO) into a packet ring that cannot describe it, as on Linux 6.1.

Such a ring drops the frame. So the socket's filter rejects it, and the tc program sends a marked copy through a veth
pair that takes no offloaded frames. The kernel segments the copy, and the far end makes the segments arrive on the
original interface again. There only the socket gets them; the machine's own stack has had the original.

Later packets of the flow must not overtake those segments. After the first such frame, a CPU therefore sends all frames
of that side through the pair, except plain TCP. Offloaded flows bypass all of this.
"""

import os
import socket
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from typing import Final

from apps.chains.agent.classifier.attachment import veths
from apps.chains.engine.packets.protocols import TCP
from nfvportal.datapath.linux import bpf, bpf_ingress
from nfvportal.datapath.linux import bpf_code as op
from nfvportal.datapath.linux.bpf_code import Code
from nfvportal.datapath.linux.netlink import Netlink
from nfvportal.datapath.linux.numbers import SEGMENT_MARK
from nfvportal.datapath.linux.syscalls import inside_network, is_interface_up, new_network, set_interface_up
from nfvportal.datapath.plane.packet_ring import ETH_P_ALL, SOL_PACKET

_PACKET_VNET_HDR, _UDP_SEGMENT = 15, 103
# linux/bpf.h: helpers, a flag, fields of __sk_buff, and a verdict.
_LOOKUP, _CLONE_REDIRECT, _REDIRECT, _LOAD_BYTES, _TO_INGRESS = 1, 13, 23, 26, 1
_MARK, _PROTOCOL, _GSO_SIZE, _DROP = 8, 16, 176, 2
# The registers and the stack slot that ``programs`` no longer needs after a miss, and its register for the packet.
_SKB, _SAVED, _STACK, _SCRATCH = 6, 7, 10, -8
# EtherType -> offset of the IP header's protocol.
_PROTOCOL_AT: Final = {0x0800: 23, 0x86DD: 20}


def ring_takes_offloaded_udp() -> bool:
    """Try it, in an empty network namespace. ``False`` also if it cannot be tried: the segmenter works either way."""
    with ExitStack() as resources:
        try:
            namespace = new_network()
            resources.callback(os.close, namespace)
            with inside_network(namespace):
                set_interface_up("lo", is_up=True)
                reader = resources.enter_context(socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0))
                sender = resources.enter_context(socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
                reader.setsockopt(SOL_PACKET, _PACKET_VNET_HDR, 1)
                reader.bind(("lo", ETH_P_ALL))
            sender.setsockopt(socket.SOL_UDP, _UDP_SEGMENT, 100)
            sender.sendto(bytes(200), ("127.0.0.1", 9))
            reader.recv(1000, socket.MSG_DONTWAIT)
        except OSError:
            return False
    return True


def remove_pair() -> None:
    """Delete the veth pair, if it exists.

    Raises:
        InvalidInputError: the command failed.
    """
    with Netlink() as netlink:
        veths.pairs_delete(netlink, *veths.SEGMENTER)


class Segmenter:
    """The veth pair, and the code that ends the programs of both sides.

    Args:
        sides: the indexes of their interfaces.
        resources: gets what must be closed.

    Attributes:
        checks: all are true while the pair is up and has its programs.

    Raises:
        OSError, InvalidInputError: as of ``KernelFlows``.
    """

    def __init__(self, sides: Sequence[int], resources: ExitStack) -> None:
        # Side -> whether this CPU has seen an offloaded frame there.
        self._seen = bpf.per_cpu_array("nfv_segmenting", 4, 2)
        resources.callback(os.close, self._seen)
        resources.callback(remove_pair)
        with Netlink() as netlink:
            veths.segmenter_create(netlink)
        self._ends = [socket.if_nametoindex(name) for name in veths.SEGMENTER]
        self.checks: list[Callable[[], bool]] = [
            resources.enter_context(bpf_ingress.attached(far_end, "nfv_segments", _return_program(side)))
            for side, far_end in zip(sides, reversed(self._ends), strict=True)
        ]
        self.checks.append(lambda: all(map(is_interface_up, veths.SEGMENTER)))

    def add_to_filter(self, code: Code, side: int) -> None:
        """Reject the frames that go through the pair."""
        self._select(code, side, if_segment="not selected")
        code.leave(0)
        code.place("not selected")

    def add_to_tc_program(self, code: Code, side: int) -> None:
        """Copy the same frames to the pair, and drop its segments."""
        self._select(code, side, if_segment="segment")
        code.do(op.LOAD_32, _SAVED, _SKB, _MARK)
        code.do(op.SET, 1, value=SEGMENT_MARK)
        code.do(op.STORE_32, _SKB, 1, _MARK)
        code.do(op.COPY, 1, _SKB)
        code.do(op.SET, 2, value=self._ends[side])
        code.do(op.SET, 3, value=0)
        code.call(_CLONE_REDIRECT)
        code.do(op.STORE_32, _SKB, _SAVED, _MARK)
        code.jump("not selected")
        code.place("segment")
        code.leave(_DROP)
        code.place("not selected")

    def _select(self, code: Code, side: int, *, if_segment: str) -> None:
        """Fall through if the frame goes through the pair. Both programs decide alike: they run in turn on one CPU."""
        code.do(op.LOAD_32, 1, _SKB, _MARK)
        code.jump_if(op.IF_EQUAL, 1, if_segment, value=SEGMENT_MARK)
        code.do(op.PUT_32, _STACK, offset=_SCRATCH, value=side)
        code.load_map(1, self._seen)
        code.point(2, _STACK, _SCRATCH)
        code.call(_LOOKUP)
        code.jump_if(op.IF_EQUAL, 0, "not selected", value=0)
        code.do(op.COPY, _SAVED, 0)
        code.do(op.LOAD_32, 1, _SAVED)
        code.do(op.LOAD_32, 2, _SKB, _GSO_SIZE)
        code.do(op.OR_32, 1, 2)
        code.jump_if(op.IF_EQUAL, 1, "not selected", value=0)
        code.do(op.LOAD_32, 1, _SKB, _PROTOCOL)
        for ether_type, at in _PROTOCOL_AT.items():
            code.do(op.SET, 2, value=at)
            code.jump_if(op.IF_EQUAL, 1, "is ip", value=socket.htons(ether_type))
        code.jump("selected")
        code.place("is ip")
        code.do(op.COPY, 1, _SKB)
        code.point(3, _STACK, _SCRATCH)
        code.do(op.SET, 4, value=1)
        code.call(_LOAD_BYTES)
        code.do(op.LOAD_8, 1, _STACK, _SCRATCH)
        code.jump_if(op.IF_EQUAL, 1, "not selected", value=TCP)
        code.place("selected")
        code.do(op.PUT_32, _SAVED, value=1)


def _return_program(interface: int) -> list[bpf.Instruction]:
    """Return the program of a far end. Unmarked frames are the pair's own, such as MLD reports."""
    code = Code()
    code.do(op.LOAD_32, 1, 1, _MARK)
    code.jump_if(op.IF_UNLIKE, 1, "drop", value=SEGMENT_MARK)
    code.do(op.SET, 1, value=interface)
    code.do(op.SET, 2, value=_TO_INGRESS)
    code.call(_REDIRECT)
    code.leave(None)
    code.place("drop")
    code.leave(_DROP)
    return code.instructions()
