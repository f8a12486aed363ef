"""Whether a role may take frames from an interface."""

import socket
from typing import Final

from nfvportal.datapath.linux.netlink import Link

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
