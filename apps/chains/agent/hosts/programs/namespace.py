"""The network namespace of one foreign network function: two ports and a bridge between them.

    entry --- in | bridge | out --- exit

The proxy puts packets into ``entry`` and takes them from ``exit``; rules and programs see the ports ``in`` and ``out``.
The bridge learns nothing and floods, so whatever addresses frames have, they pass. It has no addresses, speaks no IPv6
and answers nobody. What a Linux bridge never forwards does not pass: frames from a group or zero address, and those to
01:80:c2:00:00:01 and :02 (pause, LACP).

A *marker* passes from ``in`` to ``out`` by a rule of our own at the very ingress, before the bridge and whatever rules
it has, but in order with the packets: all of this happens in one queue of one processor, which is why the proxy keeps
to one. Only frames with the proxy's own random key pass there; nothing that a chain carries can know it.

An inline program replaces the bridge and that rule: it forwards packets and markers from ``in`` to ``out``.
"""

import contextlib
import os
import secrets
import struct
import time
from typing import Final

from nfvportal.linux.commands import run_command
from nfvportal.linux.descriptors import readable
from nfvportal.linux.numbers import CHAIN_INGRESS
from nfvportal.linux.syscalls import CLONE_NEWNET, offloads_off, unshare, write_sysctls
from nfvportal.plane.bursts import Burst
from nfvportal.plane.frame_ring import RingSocket, frame_copy, give_back, receive
from nfvportal.plane.packet_socket import FRAME_MAX, PacketSocket
from nfvportal.plane.shared_memory import SharedMemory

PORTS: Final = ("entry", "in", "out", "exit")
FRAME_MIN: Final = 14
PROBE_WITHIN_S: Final = 0.25
# IEEE 802: local experimental EtherType 1.
MARKER_TYPE: Final = b"\x88\xb5"
_KEY_BYTES: Final = 16
_NUMBER: Final = struct.Struct("=q")
# Of a marker: where its number is, and how long it is.
NUMBER_AT: Final = FRAME_MIN + _KEY_BYTES
MARKER_BYTES: Final = NUMBER_AT + _NUMBER.size
_MARKER_ADDRESSES: Final = bytes.fromhex("020000000002020000000001")
_SYSCTLS: Final = {
    "net/ipv6/conf/all/disable_ipv6": "1",
    "net/ipv6/conf/default/disable_ipv6": "1",
    # Else bridged packets also pass the hooks of IP, which drop what is malformed and reassemble fragments.
    "net/bridge/bridge-nf-call-iptables": "0",
    "net/bridge/bridge-nf-call-ip6tables": "0",
    "net/bridge/bridge-nf-call-arptables": "0",
}
# The bridge discards it for its zero source address.
_HEARTBEAT: Final = (bytes(12) + MARKER_TYPE).ljust(60, b"\0")
_LINKS: Final = f"""\
link add entry mtu {FRAME_MAX} type veth peer name in mtu {FRAME_MAX}
link add exit mtu {FRAME_MAX} type veth peer name out mtu {FRAME_MAX}
link set lo up
link set entry up
link set in up
link set exit up
link set out up
link show dev entry
link show dev exit
"""
# A port that is up begins to forward a moment later; newer kernels let it begin at once when it is shown.
_BRIDGE: Final = """\
link add bridge type bridge stp_state 0 forward_delay 0 ageing_time 0 mcast_snooping 0 group_fwd_mask 65528
link set in master bridge
link set out master bridge
link set in type bridge_slave learning off flood on mcast_flood on
link set out type bridge_slave learning off flood on mcast_flood on
link set bridge up
link show dev in
link show dev out
"""


class Space:
    """A new namespace, into which this process moves for good.

    Args:
        cpu_number: selects the CPU of the calling thread, modulo their count.

    Attributes:
        is_inline: whether a program joins the ports instead of a bridge.
        cpus: those that the calling thread could use before it was pinned.

    Raises:
        OSError: the kernel forbids it, or lacks something it takes.
    """

    def __init__(self, *, is_inline: bool = False, cpu_number: int = 0) -> None:
        self.is_inline, self.cpus = is_inline, os.sched_getaffinity(0)
        unshare(CLONE_NEWNET)
        # Packets stay in order where one processor handles them one after the other.
        os.sched_setaffinity(0, {sorted(self.cpus)[cpu_number % len(self.cpus)]})
        write_sysctls(_SYSCTLS)
        run_command(["ip", "-batch", "-"], _LINKS if is_inline else _LINKS + _BRIDGE)
        for port in PORTS:
            offloads_off(port)
        self.entry = PacketSocket("entry", 0)
        self.exit = RingSocket("exit", is_promiscuous=True)
        self.burst = Burst()
        self._key = secrets.token_bytes(_KEY_BYTES)
        self._marker = SharedMemory(MARKER_BYTES)
        self._marker.write(0, _MARKER_ADDRESSES + MARKER_TYPE + self._key)
        self.has_markers = False

    def fileno(self) -> int:
        """Return the descriptor that is readable when something came out."""
        return self.exit.fileno()

    @property
    def marker(self) -> int:
        """Address of the frame that is a marker, to be sent with any number."""
        return self._marker.address

    @property
    def refused(self) -> int:
        """Frames that the entry did not take."""
        return self.entry.dropped + self.burst.refused

    @property
    def drops_known_by(self) -> str:
        """How the proxy detects that a packet was dropped."""
        return "markers" if self.has_markers else "time-out"

    def overflow_count(self) -> int:
        """Return how many frames came out since the last call and were lost because we were too slow."""
        return self.exit.overflow_count()

    def put(self, frame: bytes) -> None:
        """Put a packet in."""
        self.entry.send(frame)

    def put_marker(self, number: int) -> None:
        """Put a marker in."""
        self.entry.send(self._marker.read(0, NUMBER_AT) + _NUMBER.pack(number))

    def put_heartbeat(self) -> None:
        """Show a frame to a passive program only. Some report nothing until their next packet arrives."""
        self.entry.send(_HEARTBEAT)

    def taken(self) -> list[bytes | int]:
        """Return what came out, in order, at most a burst: packets, and numbers of markers."""
        ring, marker = self.exit.ring, self._marker.read(0, NUMBER_AT)
        frames = [frame_copy(ring, number) for number in range(receive(ring))]
        give_back(ring)
        return [
            _NUMBER.unpack_from(frame, NUMBER_AT)[0] if frame.startswith(marker) else frame
            for frame in frames
        ]

    def markers_probe(self) -> bool:
        """Let markers pass, if the kernel has what it takes; return whether one did. To be called with rules loaded."""
        if not self.is_inline:
            self._add_marker_bypass()
        self.put_marker(0)
        deadline_s = time.monotonic() + PROBE_WITHIN_S
        while not self.has_markers and time.monotonic() < deadline_s:
            readable([self], PROBE_WITHIN_S)
            self.has_markers = 0 in self.taken()
        return self.has_markers

    def _add_marker_bypass(self) -> None:
        rule = f'ether type 0x88b5 @ll,112,{_KEY_BYTES * 8} 0x{self._key.hex()} fwd to "out"'
        hook = CHAIN_INGRESS.on("in")
        text = f"table netdev marker {{\n chain ingress {{\n {hook};\n {rule}\n }}\n}}\n"
        # Where this is refused, they pass the bridge like packets, and rules may drop them.
        with contextlib.suppress(OSError):
            run_command(["nft", "-f", "-"], text)
