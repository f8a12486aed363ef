"""What interfaces have carried, without the probes of all site pairs: data, or nothing."""

import contextlib
import socket
from collections import Counter

from nfvportal.common.probe_codec import HEADER_BYTES
from nfvportal.datapath.linux.netlink import ETHERNET_BYTES, Link, Netlink

WIREGUARD_BLOCK_BYTES = WIREGUARD_HEADER_BYTES = WIREGUARD_TAG_BYTES = 16


def counted_bytes(link: Link, packet_bytes: int) -> tuple[int, int]:
    """Return what an IP packet adds to an interface's counters when it is (received, sent).

    Kernel WireGuard counts padding and authentication tag, and on receipt also its header (``receive.c`` and
    ``send.c`` of its driver, ``iptunnel_xmit``). TUN, PPP and raw-IP interfaces count the bare packet.
    """
    if link.kind == "wireguard":
        sent = min(link.mtu_bytes, packet_bytes + -packet_bytes % WIREGUARD_BLOCK_BYTES) + WIREGUARD_TAG_BYTES
        return sent + WIREGUARD_HEADER_BYTES, sent
    framed = packet_bytes + ETHERNET_BYTES * link.is_ethernet
    return framed, framed


class CarriedData:
    """Reads an interface's counters when somebody wants to know about a link. For the probing thread alone."""

    def __init__(self) -> None:
        self._kernel = Netlink()
        self._sizes: dict[tuple[int, int], tuple[int, int]] = {}
        self._received: Counter[int] = Counter()
        self._sent: Counter[int] = Counter()

    def close(self) -> None:
        """Close the socket."""
        self._kernel.close()

    def add_received(self, interface_number: int, probe_bytes: int) -> None:
        """Count a probe that arrived, so that it is not taken for data."""
        self._received[interface_number] += self._counted(interface_number, probe_bytes)[0]

    def add_sent(self, interface_number: int, probe_bytes: int) -> None:
        """Count a probe that left."""
        self._sent[interface_number] += self._counted(interface_number, probe_bytes)[1]

    def _counted(self, interface_number: int, probe_bytes: int) -> tuple[int, int]:
        key = interface_number, probe_bytes
        if key not in self._sizes:
            with contextlib.suppress(OSError):  # the interface is gone
                if link := self._kernel.link(socket.if_indextoname(interface_number)):
                    self._sizes[key] = counted_bytes(link, probe_bytes + HEADER_BYTES)
        return self._sizes.get(key, (0, 0))

    def bytes_of(self, interface_number: int) -> tuple[int, int] | None:
        """Return (received, sent) data bytes since the interface exists; ``None``: it is gone. Complexity: 10 us."""
        try:
            received, sent = self._kernel.carried_bytes(interface_number)
        except OSError:
            return None
        return received - self._received[interface_number], sent - self._sent[interface_number]
