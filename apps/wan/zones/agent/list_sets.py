"""A list of addresses in nftables: one hash set for each prefix length.

One interval set would be simpler. But nft 1.0.6 reads all of those whenever it adds an element to any set, which takes
seconds for a large one, and the kernel holds a core while it replaces one.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from ipaddress import ip_network
from typing import Final

from apps.wan.shared.engine.addresses import EVERYWHERE
from apps.wan.zones.engine.rules import MAX_LISTS
from nfvportal.datapath.linux.nftables import named_set

_NAME: Final = "list{}_{}"
LIST_SETS: Final = frozenset(_NAME.format(at, length) for at in range(MAX_LISTS) for length in range(129))


class ListSets:
    """The prefixes of one IP version of a table's list ``number``."""

    def __init__(self, number: int, version: int, prefixes: Iterable[str]) -> None:
        self._number, self._version = number, version
        self._by_length: defaultdict[int, list[str]] = defaultdict(list)
        for prefix in prefixes:
            address, _, length = prefix.partition("/")
            self._by_length[int(length)].append(address)

    def sets(self) -> Iterator[str]:
        """Yield the definitions. A known size spares the kernel from growing a set."""
        for length, addresses in self._by_length.items():
            kind = f"ipv{self._version}_addr; size {len(addresses)}"
            yield named_set(_NAME.format(self._number, length), kind, addresses)

    def matches(self, address: str) -> Iterator[str]:
        """Yield the alternatives by which an address, such as ``ip saddr``, is in the list."""
        first = EVERYWHERE[self._version].removesuffix("/0")
        for length in sorted(self._by_length):
            mask = ip_network(f"{first}/{length}").netmask
            yield f"{address} & {mask} @{_NAME.format(self._number, length)}"
