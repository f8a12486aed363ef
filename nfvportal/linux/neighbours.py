"""ARP and NDP tables: the size of the kernel's, and updates for those of neighbours."""

import contextlib
import socket
import struct
from typing import Final

from nfvportal.linux.sysctls import ensure_sysctl, read_sysctl

# By default the kernel evicts entries early above the first number, and refuses new ones above the second.
DEFAULT_LIMITS: Final = {"gc_thresh2": 512, "gc_thresh3": 1024}
STEP_COUNT: Final = 256


def make_room_for_neighbours(count: int) -> None:
    """Raise the limits so that about so many neighbours fit in addition to the usual ones; never lower them.

    All network namespaces share the tables, and only the first one has the settings.

    Raises:
        OSError: the kernel rejected a value.
    """
    if more := count - count % STEP_COUNT:
        for family in ("ipv4", "ipv6"):
            for limit, default in DEFAULT_LIMITS.items():
                name = f"net/{family}/neigh/default/{limit}"
                if int(read_sysctl(name) or 0) < default + more:
                    ensure_sysctl(name, str(default + more))


def announce_address(interface: str, address: str) -> None:
    """Send a gratuitous ARP request (RFC 5227), so that neighbours forget an IPv4 address's former holder."""
    with contextlib.suppress(OSError), socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM) as opened:
        opened.bind((interface, 0))
        mac, packed = opened.getsockname()[4], socket.inet_aton(address)
        request = struct.pack("!HHBBH6s4s6x4s", 1, 0x0800, 6, 4, 1, mac, packed, packed)
        opened.sendto(request, (interface, 0x0806, 0, 0, b"\xff" * 6))
