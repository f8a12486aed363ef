"""Site pairs on their way into the database."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from apps.wan.pairs.portal.models import SitePair, VirtualSubnet
from nfvportal.portal.inventory.models import Link


@dataclass(frozen=True, slots=True)
class Subnet:
    """A virtual subnet as people enter it; ``home`` is left to the planner when empty."""

    index: int
    prefix: str
    is_default: bool = False
    home: Link | None = None
    origin: str = VirtualSubnet.USER


@dataclass(frozen=True, slots=True)
class PairChange:
    """A new or changed site pair.

    Args:
        links: all that it shall have; of one that is missing only reports still know. ``None``: they stay as they are.
        subnets: likewise, apart from the automatic ones.
        settings: new values of the branch's WAN settings.
    """

    pair: SitePair
    links: Sequence[Link] | None = None
    subnets: Sequence[Subnet] | None = None
    settings: Mapping[str, Any] = field(default_factory=dict)


@dataclass(slots=True)
class Draft:
    """A pair with all that it shall have, and its row of ``described_pairs`` unless it is new.

    Functions that take several drafts need a constant number of queries. The branch of one must not be a gateway of
    another, so that they share nothing but headquarters.
    """

    pair: SitePair
    links: Sequence[Link]
    subnets: Sequence[Subnet] = ()
    settings: Mapping[str, Any] = field(default_factory=dict)
    stored: SitePair | None = None


def gateways_of(pairs: Iterable[SitePair]) -> set[int]:
    """Return the IDs of the branches and headquarters of some pairs."""
    return {pk for pair in pairs for pk in (pair.gateway_a_id, pair.gateway_b_id)}
