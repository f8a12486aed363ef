"""The veth pairs that the forwarder uses in place of the machine's interfaces.

Routed mode::

    LAN interface <-> LAN_END = INGRESS [forwarder] EGRESS = STACK_END <-> IP stack, as the LAN interface

``rules`` moves frames onto the two ends. Only tc can make a frame arrive on another interface, so the step from
``STACK_END`` into the stack is a tc filter. It is on our own interface: the LAN interface's qdiscs are not touched.
"""

import contextlib
from typing import Final

from apps.chains.agent.attachment.programs import run
from apps.chains.agent.attachment.spec import OWN_PREFIX
from nfvportal.lib.errors import InvalidInputError
from nfvportal.linux.netlink import Link, Netlink
from nfvportal.linux.syscalls import offloads_of, offloads_on, set_interface_up

LAN_END, INGRESS = f"{OWN_PREFIX}lan", f"{OWN_PREFIX}ingress"
EGRESS, STACK_END = f"{OWN_PREFIX}egress", f"{OWN_PREFIX}stack"
SPLICE: Final = (LAN_END, INGRESS, EGRESS, STACK_END)
# Up but without carrier: the forwarder waits here while an interface of its own is down or missing.
IDLE, _IDLE_PEER = f"{OWN_PREFIX}idle", f"{OWN_PREFIX}idle-peer"
# Takes no offloaded frames, so the kernel segments what it carries. Each side of the forwarder uses one direction.
SEGMENTER: Final = (f"{OWN_PREFIX}segment0", f"{OWN_PREFIX}segment1")
_MTU_MAX_BYTES: Final = 65_535
# Fixed, so that neighbour entries stay valid when a pair is recreated. They never appear on a real link.
_MACS: Final = {
    name: f"02:6e:66:76:63:{number:02x}"
    for number, name in enumerate((*SPLICE, IDLE, _IDLE_PEER, *SEGMENTER), start=1)
}


def splice_ensure(netlink: Netlink, lan: Link) -> None:
    """Create or repair both pairs and the filter that leads into the stack.

    Raises:
        InvalidInputError: a command failed.
    """
    for pair in ((LAN_END, INGRESS), (STACK_END, EGRESS)):
        links = [netlink.link(name) for name in pair]
        if not all(link is not None and link.is_up and link.mtu_bytes == lan.mtu_bytes for link in links):
            _pair_create(netlink, *pair, lan.mtu_bytes)
            for name in pair:
                set_interface_up(name, is_up=True)
        for name in pair:
            if "tso" not in offloads_of(name):  # as release 0.5.0 left them
                offloads_on(name, ("rx", "tx", "gso", "tso"))
    if f"Ingress Redirect to device {lan.name})" not in run(
        "tc", "filter", "show", "dev", STACK_END, "ingress"
    ):
        run("tc", "qdisc", "replace", "dev", STACK_END, "clsact")
        run("tc", "filter", "delete", "dev", STACK_END, "ingress")
        match = ("protocol", "all", "u32", "match", "u32", "0", "0")
        action = ("action", "mirred", "ingress", "redirect", "dev", lan.name)
        run("tc", "filter", "add", "dev", STACK_END, "ingress", *match, *action)


def idle_ensure(netlink: Netlink) -> None:
    """Create the interface ``IDLE``; errors as of ``splice_ensure``."""
    if netlink.link(IDLE) is None:
        _pair_create(netlink, IDLE, _IDLE_PEER, 1500)
    set_interface_up(IDLE, is_up=True)


def segmenter_create(netlink: Netlink) -> None:
    """Create or replace the pair ``SEGMENTER``; errors as of ``splice_ensure``."""
    _pair_create(netlink, *SEGMENTER, _MTU_MAX_BYTES)
    for name in SEGMENTER:
        run("ip", "link", "set", "dev", name, "gso_max_segs", "1", "up")


def pairs_delete(netlink: Netlink, *names: str) -> None:
    """Delete the pairs that these interfaces belong to, if they exist."""
    for name in names:
        if netlink.link(name) is not None:
            run("ip", "link", "delete", "dev", name)


def _pair_create(netlink: Netlink, one: str, other: str, mtu_bytes: int) -> None:
    pairs_delete(netlink, one, other)
    first, second = (("name", name, "address", _MACS[name], "mtu", str(mtu_bytes)) for name in (one, other))
    run("ip", "link", "add", *first, "type", "veth", "peer", *second)
    for name in (one, other):
        # Otherwise the kernel sends router solicitations and MLD reports through the forwarder.
        with contextlib.suppress(InvalidInputError):  # a kernel without IPv6
            run("ip", "link", "set", "dev", name, "addrgenmode", "none")
