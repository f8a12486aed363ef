"""The veth pairs of stages. The agent's own process imports this, so it must not need the compiled fast path."""

import os
import socket
import time
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Final

from apps.chains.agent.shared.interfaces import keep_stack_off
from apps.chains.agent.shared.local_fabric import VETH_MTU
from apps.chains.agent.shared.stage_ports import STAGE_INTERFACE, outer_ends
from nfvportal.datapath.linux.commands import run_command
from nfvportal.datapath.linux.netlink import Netlink
from nfvportal.datapath.linux.numbers import DELETION_GROUP
from nfvportal.datapath.linux.offloads import gro_wait_set, napi_threaded_set, udp_segmentation_off
from nfvportal.datapath.linux.syscalls import offloads_off, offloads_on, set_interface_up

RUNNING_WITHIN_S: Final = 2.0
# Only a full segment without PSH waits, so requests, responses and ACKs do not.
GRO_WAIT_NS: Final = 100_000
# Above this rate, a thread takes what follows a program off its CPU. Waking that would delay a lone packet.
THREADED_FROM_PPS: Final = 10_000
_in_use: set[str] = set()


def pairs_create(peers: Mapping[str, str], namespace_pid: int = 0) -> None:
    """Create veth pairs, which are down, in place of any that exist. The peers go into a process's namespace.

    Raises:
        OSError: the kernel refuses.
    """
    pairs_delete(peers)
    place = f"netns {namespace_pid}" if namespace_pid else ""
    lines = (
        f"link add {name} mtu {VETH_MTU} type veth peer name {peer} mtu {VETH_MTU} {place}"
        for name, peer in peers.items()
    )
    run_command(["ip", "-batch", "-"], "\n".join(lines))
    _in_use.update(peers, peers.values())
    for name in (*peers, *(() if namespace_pid else peers.values())):
        keep_stack_off(name)


def pairs_delete(peers: Mapping[str, str]) -> None:
    """Undo ``pairs_create``."""
    _in_use.difference_update(peers, peers.values())
    _delete(name for _, name in socket.if_nameindex() if name in peers)


def remove_leftovers() -> None:
    """Delete the interfaces of stages that this process has not made."""
    _delete(
        name for _, name in socket.if_nameindex() if STAGE_INTERFACE.fullmatch(name) and name not in _in_use
    )


def _delete(names: Iterable[str]) -> None:
    """Delete them as a group: the kernel then waits only once for the packets in them."""
    if lines := [f"link set {name} group {DELETION_GROUP}" for name in names]:
        with suppress(OSError):  # one goes by itself with its peer's namespace
            run_command(
                ["ip", "-force", "-batch", "-"], "\n".join([*lines, f"link delete group {DELETION_GROUP}"])
            )


def bring_up(names: Iterable[str]) -> None:
    """Bring interfaces up. Raises ``OSError``."""
    for name in names:
        set_interface_up(name, is_up=True)


def wait_until_running(names: Iterable[str]) -> None:
    """Wait until interfaces take frames: the kernel drops them for a moment after the carrier has come."""
    deadline_s = time.monotonic() + RUNNING_WITHIN_S
    with Netlink() as kernel:
        for name in names:
            while not ((link := kernel.link(name)) and link.is_operational):
                if time.monotonic() > deadline_s:
                    raise OSError(f"{name} does not come up")
                time.sleep(0.001)


class Wire:
    """The two ports of a stage. Each attribute has the LAN side, then the WAN side.

    Args:
        is_segmenting: whether offloaded frames reach the inner ends as finished packets. GRO then joins the TCP
            segments that those send, which saves all later hops and the receiver most of their work.

    Raises:
        OSError: the kernel refuses.
    """

    def __init__(self, name: str, *, is_segmenting: bool) -> None:
        self.outer, self.inner = outer_ends(name), (f"{name}-li", f"{name}-wi")
        self._peers = dict(zip(self.outer, self.inner, strict=True))
        pairs_create(self._peers)
        for outer, inner in self._peers.items() if is_segmenting else ():
            offloads_off(outer)
            udp_segmentation_off(outer)
            with suppress(OSError):  # it works without, too
                gro_wait_set(outer, GRO_WAIT_NS)
                offloads_on(outer, ["gro"])
                offloads_off(inner, ["tso"])  # else its frames skip GRO
        bring_up((*self.inner, *self.outer))
        wait_until_running((*self.inner, *self.outer))
        self._is_threaded = False
        self.outer_indexes = tuple(map(socket.if_nametoindex, self.outer))
        self.inner_indexes = tuple(map(socket.if_nametoindex, self.inner))

    @property
    def is_present(self) -> bool:
        """Whether nobody has deleted it."""
        try:
            return tuple(map(socket.if_nametoindex, self.outer)) == self.outer_indexes
        except OSError:
            return False

    def follow_load(self, rate_pps: float) -> None:
        """Use threads while a segmenting wire is busy, unless they would lack a CPU or wait behind real-time ones."""
        has_room = len(os.sched_getaffinity(0)) > 1 and os.sched_getscheduler(0) == os.SCHED_OTHER
        is_wanted = has_room and rate_pps > THREADED_FROM_PPS / (2 if self._is_threaded else 1)
        for end in self.outer if is_wanted != self._is_threaded else ():
            with suppress(OSError):
                napi_threaded_set(end, is_threaded=is_wanted)
        self._is_threaded = is_wanted

    def close(self) -> None:
        """Delete it."""
        pairs_delete(self._peers)
