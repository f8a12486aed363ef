"""Where the queues of each link are, and how their classes are numbered.

A link's tree is on its interface. Where the link shares its uplink with other traffic, both are redirected to an IFB
device with that tree; with local break-out, downloads get a second one.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Final

from apps.wan.formats.pair_spec import GatewayLink, PairSpec, QueuedClass
from apps.wan.internet.engine.policy import LOCAL
from apps.wan.qos.engine.traffic_classes import OTHER
from apps.wan.reservations.engine.grants import MAX_PER_PAIR
from nfvportal.datapath.linux.queues import HANDLE, IFB_PREFIX, MAJOR

# A link has the class CLASSES_PER_LINK x n, its traffic classes the numbers that follow, retransmissions the last one.
CLASSES_PER_LINK: Final = 16
REPLAY_CLASS: Final = CLASSES_PER_LINK - 1
MAX_LINKS: Final = 0xFFFF // (CLASSES_PER_LINK + MAX_PER_PAIR) - 1
# The classes of reservations follow those of all links.
FIRST_RESERVED: Final = CLASSES_PER_LINK * (MAX_LINKS + 1)
BEST_EFFORT: Final = (QueuedClass(OTHER, 1.0),)


@dataclass(frozen=True, slots=True)
class Lane:
    """One direction of a link in a tree.

    Args:
        base: the number of its class.
        uplink: the interface whose other traffic shares its queues, if any.
    """

    pair: PairSpec
    link: GatewayLink
    base: int
    uplink: str = ""
    is_download: bool = False

    @property
    def device(self) -> str:
        """The interface that has its tree."""
        if self.uplink and self.link.tunnel:
            return f"{IFB_PREFIX}{self.link.tunnel.port}{'down' if self.is_download else 'up'}"
        return self.link.interface

    @property
    def sender(self) -> str:
        """The side whose packets it queues."""
        return "b" if self.is_download else self.pair.side

    @property
    def classes(self) -> tuple[QueuedClass, ...]:
        """The classes of unreserved traffic."""
        return self.pair.classes or BEST_EFFORT

    def class_number(self, position: int) -> int:
        """Return the number of one of ``classes``."""
        return self.base + 1 + position

    def reserved(self, slot: int) -> int:
        """Return the number of a reservation's class."""
        return FIRST_RESERVED + MAX_PER_PAIR * (self.base // CLASSES_PER_LINK - 1) + slot


def class_id(number: int) -> str:
    """Return a class as tc and nft write it."""
    return f"{HANDLE}{number:x}"


def lanes_of(pairs: Collection[PairSpec], uplinks: Mapping[str, str] | None = None) -> list[Lane]:
    """Return the lanes of the links that have queues. Of links to one next hop, only the first has one.

    Args:
        uplinks: see ``Uplinks.links``. They change no class number.
    """
    by_interface: defaultdict[str, dict[str, Lane]] = defaultdict(dict)
    for pair in sorted(pairs, key=lambda pair: pair.number):
        reserved = {name for each in pair.reservations for name in each.links}
        for link in (link for link in pair.links if pair.classes or link.name in reserved):
            own = by_interface[link.interface]
            uplink = uplinks.get(link.name, "") if uplinks and pair.internet else ""
            if len(own) < MAX_LINKS:
                own.setdefault(link.peer, Lane(pair, link, CLASSES_PER_LINK * (len(own) + 1), uplink))
    lanes = [lane for own in by_interface.values() for lane in own.values()]
    shared = (lane for lane in lanes if lane.uplink and lane.pair.internet and lane.pair.internet.uses(LOCAL))
    return [*lanes, *(replace(lane, is_download=True) for lane in shared)]


def replay_queues(pairs: Collection[PairSpec]) -> dict[tuple[str, str], int]:
    """Return (interface, peer) -> the class of retransmissions, for links that have queues."""
    return {
        (lane.link.interface, lane.link.peer): MAJOR + lane.base + REPLAY_CLASS for lane in lanes_of(pairs)
    }


def reserved_queues(pairs: Collection[PairSpec]) -> Iterator[tuple[PairSpec, GatewayLink, int, str]]:
    """Yield pair, link, slot and class ID for every link that a reservation may use."""
    for lane in lanes_of(pairs):
        for each in lane.pair.reservations:
            if lane.link.name in each.links:
                yield lane.pair, lane.link, each.slot, class_id(lane.reserved(each.slot))
