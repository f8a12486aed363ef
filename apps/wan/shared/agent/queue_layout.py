"""Where the queues of each link are, and how their classes are numbered.

A link's tree is on its interface. Where the link shares its uplink with other traffic, both are redirected to an IFB
device with that tree; with local break-out, downloads get a second one. An uplink without a tunnel has the same two.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Final

from apps.wan.formats.gateway_spec import SITE
from apps.wan.formats.pair_spec import GatewayLink, PairSpec, QueuedClass, ReservationSpec
from apps.wan.formats.uplink_spec import UplinkSpec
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


@dataclass(frozen=True, kw_only=True)
class Lane:
    """One direction of a line in a tree. This class alone is that of an uplink without a tunnel.

    Args:
        number: of its site pair, or ``SITE``.
        line: has its name and configured rates.
        base: the number of its class.
        classes: those of unreserved traffic.
        uplink: the interface whose traffic it queues, beside that of a link.
    """

    number: int
    line: GatewayLink | UplinkSpec
    base: int
    classes: tuple[QueuedClass, ...]
    uplink: UplinkSpec | None = None
    is_download: bool = False

    @property
    def device(self) -> str:
        """The interface that has its tree."""
        assert self.uplink
        return f"{IFB_PREFIX}{self.uplink.number}{'down' if self.is_download else 'up'}"

    @property
    def sender(self) -> str:
        """The side whose packets it queues."""
        return "b" if self.is_download else "a"

    @property
    def reservations(self) -> tuple[ReservationSpec, ...]:
        """Those of its site pair."""
        return ()

    def class_number(self, position: int) -> int:
        """Return the number of one of ``classes``."""
        return self.base + 1 + position

    def reserved(self, slot: int) -> int:
        """Return the number of a reservation's class."""
        return FIRST_RESERVED + MAX_PER_PAIR * (self.base // CLASSES_PER_LINK - 1) + slot


@dataclass(frozen=True, kw_only=True)
class LinkLane(Lane):
    """The lane of a site pair's link."""

    pair: PairSpec
    line: GatewayLink

    @property
    def device(self) -> str:
        """The interface that has its tree."""
        return super().device if self.uplink else self.line.interface

    @property
    def sender(self) -> str:
        """The side whose packets it queues."""
        return "b" if self.is_download else self.pair.side

    @property
    def reservations(self) -> tuple[ReservationSpec, ...]:
        """Those of its site pair."""
        return self.pair.reservations


def class_id(number: int) -> str:
    """Return a class as tc and nft write it."""
    return f"{HANDLE}{number:x}"


def lanes_of(pairs: Collection[PairSpec], uplinks: Mapping[str, UplinkSpec] | None = None) -> list[LinkLane]:
    """Return the lanes of the links that have queues. Of links to one next hop, only the first has one.

    Args:
        uplinks: link -> the uplink whose other traffic shares its queues. They change no class number.
    """
    by_interface: defaultdict[str, dict[str, LinkLane]] = defaultdict(dict)
    for pair in sorted(pairs, key=lambda pair: pair.number):
        reserved = {name for each in pair.reservations for name in each.links}
        for link in (link for link in pair.links if pair.classes or link.name in reserved):
            own = by_interface[link.interface]
            uplink = uplinks.get(link.name) if uplinks and pair.internet else None
            if len(own) < MAX_LINKS and link.peer not in own:
                own[link.peer] = LinkLane(
                    number=pair.number,
                    line=link,
                    base=CLASSES_PER_LINK * (len(own) + 1),
                    classes=pair.classes or BEST_EFFORT,
                    uplink=uplink,
                    pair=pair,
                )
    lanes = [lane for own in by_interface.values() for lane in own.values()]
    shared = (lane for lane in lanes if lane.uplink and lane.pair.internet and lane.pair.internet.uses(LOCAL))
    return [*lanes, *(replace(lane, is_download=True) for lane in shared)]


def uplink_lanes(uplinks: Iterable[UplinkSpec], classes: tuple[QueuedClass, ...]) -> list[Lane]:
    """Return both lanes of each of some uplinks that no link's lane covers; none without classes."""
    return [
        Lane(
            number=SITE,
            line=each,
            base=CLASSES_PER_LINK,
            classes=classes,
            uplink=each,
            is_download=is_download,
        )
        for is_download in ((False, True) if classes else ())
        for each in uplinks
    ]


def replay_queues(pairs: Collection[PairSpec]) -> dict[tuple[str, str], int]:
    """Return (interface, peer) -> the class of retransmissions, for links that have queues."""
    return {
        (lane.line.interface, lane.line.peer): MAJOR + lane.base + REPLAY_CLASS for lane in lanes_of(pairs)
    }


def reserved_queues(pairs: Collection[PairSpec]) -> Iterator[tuple[PairSpec, GatewayLink, int, str]]:
    """Yield pair, link, slot and class ID for every link that a reservation may use."""
    for lane in lanes_of(pairs):
        for each in lane.pair.reservations:
            if lane.line.name in each.links:
                yield lane.pair, lane.line, each.slot, class_id(lane.reserved(each.slot))
