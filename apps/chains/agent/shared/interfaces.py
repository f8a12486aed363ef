"""The interfaces from which a role takes frames: whether it may, and how the machine's own stack is kept off them."""

import socket
from typing import Final

from nfvportal.datapath.linux.netlink import Link
from nfvportal.datapath.linux.syscalls import write_sysctls

_MASTERS: Final = {"bridge": "bridge", "bond": "bond", "team": "team", "openvswitch": "Open vSwitch datapath"}


def unfitness(name: str, link: Link | None) -> str:
    """Return why frames cannot be taken from an interface; empty if they can."""
    if link is None:
        return f"{name} does not exist"
    if link.name != name:
        return f"{name} is an alternative name: use {link.name}"
    if not link.is_ethernet:
        return f"{name} is not an Ethernet interface"
    if link.master:
        kind = _MASTERS.get(link.master_kind, link.master_kind or "interface")
        return f"{name} is a port of {kind} {socket.if_indextoname(link.master)}"
    return ""


def keep_stack_off(name: str) -> None:
    """Turn off the machine's own IPv6, ARP replies and forwarding on an interface. Raises ``OSError``."""
    quiet = {"ipv6/conf/{}/disable_ipv6": "1", "ipv4/conf/{}/arp_ignore": "8", "ipv4/conf/{}/forwarding": "0"}
    write_sysctls({f"net/{key.format(name)}": value for key, value in quiet.items()})
