"""The lease file of dnsmasq: a line of expiry, MAC address, IPv4 address, name and client ID for each lease."""

import contextlib
import time
from collections.abc import Collection, Iterator
from ipaddress import IPv4Address
from pathlib import Path
from typing import Final, NamedTuple

from apps.wan.formats.lan_spec import MAX_HOSTS, Host, LanSpec
from apps.wan.lan.engine.values import LABEL
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.records import read_record

# For a lease of the site's other gateway, whose expiry is not sent along.
INHERITED_S: Final = 12 * 3600


class Lease(NamedTuple):
    """``expires_at_s`` is on this device's clock."""

    host: Host
    expires_at_s: int


def parse_leases(text: str) -> Iterator[Lease]:
    """Yield the IPv4 leases of Ethernet hosts. Hosts choose their names, so one that is no DNS label is left out."""
    for words in map(str.split, text.splitlines()[:MAX_HOSTS]):
        with contextlib.suppress(InvalidInputError, ValueError):
            expiry, mac, address, name, *_ = words
            name = name.lower() if LABEL.fullmatch(name.lower()) else ""
            yield Lease(
                read_record(Host, "", {"mac": mac, "address": address, "name": name}), int(expiry[:12])
            )


class LeaseFile:
    """Written only while dnsmasq does not run."""

    def __init__(self, state_dir: Path) -> None:
        self._path = state_dir / "dnsmasq-base.leases"

    def text(self) -> str:
        """Return its content; empty if it does not exist."""
        return self._path.read_text(errors="replace") if self._path.exists() else ""

    def inherit(self, hosts: Collection[Host]) -> None:
        """Add the leases that conflict with none of its own."""
        text, expiry = self.text(), int(time.time()) + INHERITED_S
        taken = {value for each in parse_leases(text) for value in (each.host.mac, each.host.address)}
        new = (each for each in hosts if taken.isdisjoint((each.mac, each.address)))
        # First, because dnsmasq takes what follows the line "duid" for IPv6.
        self._path.write_text(
            "".join(f"{expiry} {each.mac} {each.address} {each.name or '*'} *\n" for each in new) + text
        )

    def evict(self, lan: LanSpec, reserved_before: Collection[tuple[str, str]]) -> None:
        """Delete the leases that came from a reservation whose address now belongs to another host.

        A dynamic lease stays until its host renews it, or two hosts would have one address.

        Args:
            reserved_before: MAC and IP addresses.
        """
        owners = {each.address: each.mac for each in lan.reservations}
        ranges = [
            (IPv4Address(each.dhcp.first), IPv4Address(each.dhcp.last)) for each in lan.networks if each.dhcp
        ]

        def is_replaced(host: Host) -> bool:
            return owners.get(host.address, host.mac) != host.mac and (
                (host.mac, host.address) in reserved_before
                or not any(first <= IPv4Address(host.address) <= last for first, last in ranges)
            )

        lines = self.text().splitlines(keepends=True)
        kept = [line for line in lines if not any(is_replaced(each.host) for each in parse_leases(line))]
        if kept != lines:
            self._path.write_text("".join(kept))

    def clear(self) -> None:
        """Forget all leases."""
        self._path.unlink(missing_ok=True)
