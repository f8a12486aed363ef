"""Follows the IP addresses of the hosts that are blocked by their MAC address."""

from collections.abc import Collection
from typing import Final

from nfvportal.datapath.linux.neighbours import NeighbourTables

# A blocked host can claim any number of addresses.
MAX_ABSENT: Final = 256


class BlockedAddresses:
    """An address stays blocked while its host is absent, until another host responds for it."""

    def __init__(self) -> None:
        self._macs: dict[tuple[str, str], str] = {}

    @property
    def addresses(self) -> list[tuple[str, str]]:
        """Each with its interface."""
        return list(self._macs)

    def follow(self, blocked_hosts: Collection[str]) -> bool:
        """Read the kernel's neighbours, and return whether the addresses have changed. It blocks."""
        before, self._macs = self._macs, {}
        if blocked_hosts:
            with NeighbourTables() as tables:
                present = {(each.interface, each.address): each.mac for each in tables.neighbours()}
                absent = [(place, mac) for place, mac in before.items() if place not in present]
                known = [*absent[-MAX_ABSENT:], *present.items()]
                self._macs = {place: mac for place, mac in known if mac in blocked_hosts}
                # Nothing is sent to these addresses, so the kernel would not notice their next holder.
                tables.refresh(self._macs)
        return before.keys() != self._macs.keys()
