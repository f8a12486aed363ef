"""The XFRM interfaces of tunnels, and the gateway's addresses in them."""

import contextlib
import socket
from collections.abc import Collection, Mapping
from functools import cache
from typing import Final

from apps.wan.formats.ipsec_spec import INTERFACE, USERSPACE_INTERFACE, IpsecTunnel
from nfvportal.datapath.linux import netlink
from nfvportal.datapath.linux.commands import CommandError, run_program
from nfvportal.datapath.linux.netlink import EXISTS, Address, Netlink
from nfvportal.datapath.linux.numbers import IPSEC_INTERFACE_IDS, IPSEC_PROTOCOL
from nfvportal.datapath.linux.sysctls import loosen_filters

# Leaves room for ESP in UDP with any of our proposals, on a line with PPPoE.
MTU_BYTES: Final = 1380


@cache
def has_xfrm_interfaces() -> bool:
    """Whether the kernel has them. No tunnel has the number 0."""
    name = f"{INTERFACE}0"
    try:
        _add(name, 0)
    except CommandError as error:
        if "Unknown device type" in error.reason or "not supported" in error.reason:
            return False
        if "File exists" not in error.reason:
            raise
    run_program("ip", "link", "delete", name)
    return True


def interfaces_ensure(tunnels: Collection[IpsecTunnel], *, is_userspace: bool) -> Mapping[int, int]:
    """Keep the interfaces of these tunnels, and no others; return the index of each tunnel's.

    In userspace, strongSwan has created the one that they share.
    """
    names = {each.number: USERSPACE_INTERFACE if is_userspace else each.interface for each in tunnels}
    with Netlink() as kernel:
        links = kernel.links()
        for name in links.keys() - names.values():
            if name.startswith(INTERFACE):
                run_program("ip", "link", "delete", name)
        for number, name in names.items():
            if name not in links and not is_userspace:
                _add(name, number)
            link = kernel.link(name)
            if not link or not link.is_up or link.mtu_bytes != MTU_BYTES:
                run_program("ip", "link", "set", name, "mtu", str(MTU_BYTES), "up")
        indexes = {number: socket.if_nametoindex(name) for number, name in names.items()}
        wanted = {
            Address(each.inside_address, indexes[each.number], IPSEC_PROTOCOL)
            for each in tunnels
            if each.inside_address
        }
        held = set(kernel.addresses(IPSEC_PROTOCOL))
        with contextlib.suppress(netlink.NetlinkError):
            kernel.send_all([netlink.pack_address_delete(each) for each in held - wanted])
        kernel.send_all([netlink.pack_address_add(each) for each in wanted - held], ignore=EXISTS)
    loosen_filters(set(names.values()))  # a peer may reply through its other tunnel
    return indexes


def _add(name: str, number: int) -> None:
    run_program(
        "ip", "link", "add", name, "type", "xfrm", "dev", "lo", "if_id", str(IPSEC_INTERFACE_IDS[number])
    )
