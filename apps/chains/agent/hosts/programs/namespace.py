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
from typing import Final

from apps.chains.agent.hosts.programs.ports import Ports
from nfvportal.datapath.linux.commands import run_command
from nfvportal.datapath.linux.numbers import CHAIN_INGRESS
from nfvportal.datapath.linux.syscalls import CLONE_NEWNET, offloads_off, unshare, write_sysctls
from nfvportal.datapath.plane.frame_ring import PACKET_MAX

_SYSCTLS: Final = {
    "net/ipv6/conf/all/disable_ipv6": "1",
    "net/ipv6/conf/default/disable_ipv6": "1",
    # Else bridged packets also pass the hooks of IP, which drop what is malformed and reassemble fragments.
    "net/bridge/bridge-nf-call-iptables": "0",
    "net/bridge/bridge-nf-call-ip6tables": "0",
    "net/bridge/bridge-nf-call-arptables": "0",
}
_LINKS: Final = f"""\
link add entry mtu {PACKET_MAX} type veth peer name in mtu {PACKET_MAX}
link add exit mtu {PACKET_MAX} type veth peer name out mtu {PACKET_MAX}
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


def enter_new_network(cpu_number: int | None = None) -> None:
    """Move this process into a new namespace for good. ``cpu_number`` pins the thread, modulo the number of CPUs."""
    unshare(CLONE_NEWNET)
    if cpu_number is not None:
        cpus = sorted(os.sched_getaffinity(0))
        os.sched_setaffinity(0, {cpus[cpu_number % len(cpus)]})
    write_sysctls(_SYSCTLS)


class Space(Ports):
    """A new namespace, into which this process moves. ``cpus``: those that the thread had before it was pinned.

    Raises:
        OSError: the kernel forbids it, or lacks something it takes.
    """

    def __init__(self, *, is_inline: bool = False, cpu_number: int = 0) -> None:
        self.cpus = os.sched_getaffinity(0)
        # Packets stay in order where one processor handles them one after the other.
        enter_new_network(cpu_number)
        run_command(["ip", "-batch", "-"], _LINKS if is_inline else _LINKS + _BRIDGE)
        for port in ("entry", "in", "out", "exit"):
            offloads_off(port)
        super().__init__("entry", "exit", is_inline=is_inline, inner=("in", "out"))

    def markers_probe(self) -> bool:
        """Let markers pass, if the kernel has what it takes; return whether one did. To be called with rules loaded."""
        if not self.is_inline:
            self._add_marker_bypass()
        return super().markers_probe()

    def _add_marker_bypass(self) -> None:
        rule = f'ether type 0x88b5 @ll,112,{len(self._key) * 8} 0x{self._key.hex()} fwd to "out"'
        hook = CHAIN_INGRESS.on("in")
        text = f"table netdev marker {{\n chain ingress {{\n {hook};\n {rule}\n }}\n}}\n"
        # Where this is refused, they pass the bridge like packets, and rules may drop them.
        with contextlib.suppress(OSError):
            run_command(["nft", "-f", "-"], text)
