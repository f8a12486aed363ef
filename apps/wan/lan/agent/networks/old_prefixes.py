"""Advertises that an IPv6 prefix is gone (RFC 9096). dnsmasq only stops advertising it, and hosts keep using it."""

import contextlib
import socket
import struct
import time
from collections.abc import Collection, Mapping
from ipaddress import IPv6Interface
from math import inf
from pathlib import Path

from apps.wan.formats.lan_spec import Network
from nfvportal.agent.files import read_json, replace_json
from nfvportal.common.errors import InvalidInputError

# Repeated for the advertised lifetime of a prefix, because a host may be asleep.
EVERY_S, REPEAT_COUNT = 30.0, 120
# RFC 4861, 4.2 and 4.6.2, and RFC 8106, 5.1. The lifetimes of prefix and name server are in the padding, so 0.
_HEADER, _PREFIX, _NAME_SERVER = map(struct.Struct, ("!B5xH8x", "!4B12x16s", "!2B6x16s"))
_ADVERTISEMENT, _ON_LINK_AND_AUTONOMOUS = 134, 0xC0


class OldPrefixes:
    """A file records each advertised interface and address, and how often it is still to be withdrawn."""

    def __init__(self, state_dir: Path) -> None:
        self._record = state_dir / "advertised.json"
        self._left: dict[str, int] = {}
        self._sent_s = -inf
        with contextlib.suppress(InvalidInputError):
            self._left = read_json(self._record, {})

    def reconcile(self, networks: Collection[Network], router_lifetimes_s: Mapping[str, int]) -> None:
        """Withdraw the prefixes that no network has any longer.

        Args:
            router_lifetimes_s: by interface, as dnsmasq advertises them.
        """
        current = {(each.device, prefix) for each in networks for prefix in each.prefixes}
        left = {
            f"{each.device} {own}": REPEAT_COUNT
            for each in networks
            for own in (each.address6, each.delegated)
            if own and each.dhcp
        }
        is_due = time.monotonic() >= self._sent_s + EVERY_S
        for place, count in self._left.items():
            interface, own = place.split()
            if count and (interface, str(IPv6Interface(own).network)) not in current:
                left[place] = count
                if is_due or count == REPEAT_COUNT:
                    _withdraw(interface, IPv6Interface(own), router_lifetimes_s.get(interface, 0))
                    left[place], self._sent_s = count - 1, time.monotonic()
        if left != self._left:
            self._left = left
            replace_json(self._record, left)

    def forget(self) -> None:
        """Leave the prefixes to the site's other gateway."""
        self._left = {}
        self._record.unlink(missing_ok=True)


def _withdraw(interface: str, own: IPv6Interface, router_lifetime_s: int) -> None:
    message = (
        _HEADER.pack(_ADVERTISEMENT, router_lifetime_s)
        + _PREFIX.pack(3, 4, own.network.prefixlen, _ON_LINK_AND_AUTONOMOUS, own.network[0].packed)
        + _NAME_SERVER.pack(25, 3, own.ip.packed)
    )
    with (
        contextlib.suppress(OSError),  # the interface may be gone too
        socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6) as opened,
    ):
        opened.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, 255)
        opened.sendto(message, ("ff02::1", 0, 0, socket.if_nametoindex(interface)))
