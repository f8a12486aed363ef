"""The veth pairs that the forwarder uses in place of the machine's interfaces.

Routed mode::

    LAN interface <-> LAN_END = INGRESS [forwarder] EGRESS = STACK_END <-> IP stack, as the LAN interface

``rules`` moves frames onto the two ends. Only tc can make a frame arrive on another interface, so the step from
``STACK_END`` into the stack is a tc filter. It is on our own interface: the LAN interface's qdiscs are not touched.

Further LAN interfaces share the forwarder. While a frame passes it, ``label_of`` its interface replaces the machine's
own MAC address, which also leads an NF's reply back to the right interface.
"""

import contextlib
import hashlib
import re
from collections.abc import Sequence
from typing import Final

from apps.chains.agent.classifier.attachment.programs import run
from apps.chains.agent.classifier.attachment.spec import OWN_PREFIX
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.netlink import Link, Netlink
from nfvportal.datapath.linux.syscalls import offloads_of, offloads_on, set_interface_up

LAN_END, INGRESS = f"{OWN_PREFIX}lan", f"{OWN_PREFIX}ingress"
EGRESS, STACK_END = f"{OWN_PREFIX}egress", f"{OWN_PREFIX}stack"
SPLICE: Final = (LAN_END, INGRESS, EGRESS, STACK_END)
# Up but without carrier: the forwarder waits here while an interface of its own is down or missing.
IDLE, _IDLE_PEER = f"{OWN_PREFIX}idle", f"{OWN_PREFIX}idle-peer"
# Takes no offloaded frames, so the kernel segments what it carries. Each side of the forwarder uses one direction.
SEGMENTER: Final = (f"{OWN_PREFIX}segment0", f"{OWN_PREFIX}segment1")
LABEL_PREFIX: Final = 0x066E66
_MTU_MAX_BYTES: Final = 65_535
# Fixed, so that neighbour entries stay valid when a pair is recreated. They never appear on a real link.
_MACS: Final = {
    name: f"02:6e:66:76:63:{number:02x}"
    for number, name in enumerate((*SPLICE, IDLE, _IDLE_PEER, *SEGMENTER), start=1)
}


def label_of(name: str) -> int:
    """Return a locally administered MAC address that depends only on an interface's name."""
    return LABEL_PREFIX << 24 | int.from_bytes(hashlib.blake2s(name.encode(), digest_size=3).digest())


def splice_ensure(netlink: Netlink, lan: Link, others: Sequence[Link] = ()) -> None:
    """Create or repair both pairs and the filters that lead into the stack.

    Raises:
        InvalidInputError: a command failed.
    """
    mtu_bytes = max(each.mtu_bytes for each in (lan, *others))
    for pair in ((LAN_END, INGRESS), (STACK_END, EGRESS)):
        links = [netlink.link(name) for name in pair]
        if not all(link is not None and link.is_up and link.mtu_bytes == mtu_bytes for link in links):
            _pair_create(netlink, *pair, mtu_bytes)
            for name in pair:
                set_interface_up(name, is_up=True)
        for name in pair:
            if "tso" not in offloads_of(name):  # as release 0.5.0 left them
                offloads_on(name, ("rx", "tx", "gso", "tso"))
    _filters_ensure(lan.name, [each.name for each in others])


def _filters_ensure(lan: str, others: Sequence[str]) -> None:
    """Frames without a label are the LAN interface's."""
    matches = {name: f"ether dst {label_of(name).to_bytes(6).hex(':')}" for name in others} | {lan: "u32 0 0"}
    held = run("tc", "filter", "show", "dev", STACK_END, "ingress")
    if re.findall(r"Ingress Redirect to device (\S+)\)", held) != list(matches):
        commands = [f"qdisc replace dev {STACK_END} clsact", f"filter delete dev {STACK_END} ingress"]
        commands += (
            f"filter add dev {STACK_END} ingress priority {number} protocol all u32 match {match} "
            f"action mirred ingress redirect dev {name}"
            for number, (name, match) in enumerate(matches.items(), 1)
        )
        run("tc", "-batch", "-", text="\n".join(commands))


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
