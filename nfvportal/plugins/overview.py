"""What an app's functions return for the overview, the site pages and the search. The core renders them."""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Literal

# ``idle``: nothing is configured or running, and that is no fault. ``unknown``: data is missing or stale.
State = Literal["up", "degraded", "down", "unknown", "idle"]


@dataclass(frozen=True, slots=True)
class Metric:
    """A key number of a tile; ``value`` is formatted and carries its unit."""

    label: str
    value: str


@dataclass(frozen=True, slots=True)
class Chart:
    """A small time series; ``points`` are at most 120 pairs of Unix time and value, oldest first."""

    title: str
    unit: str
    points: Sequence[tuple[float, float]]


@dataclass(frozen=True, slots=True)
class Tile:
    """An app's summary on the overview.

    Args:
        status: a few words for the badge, such as ``2 links down``.
        metrics: up to four.
    """

    state: State
    status: str
    metrics: Sequence[Metric] = ()
    chart: Chart | None = None


@dataclass(frozen=True, slots=True)
class MapLink:
    """A link between two sites on the topology map. ``site_ids`` are their primary keys."""

    name: str
    site_ids: tuple[int, int]
    state: State
    url: str


@dataclass(frozen=True, slots=True)
class Cell:
    """A table cell: a link if it has a ``url``, a badge if it has a ``state``.

    Args:
        detail: a second line, in small print.
        at_s: a Unix time, shown before the text in the reader's zone.
    """

    text: str
    url: str = ""
    state: State | Literal[""] = ""
    detail: str = ""
    at_s: float | None = None


@dataclass(frozen=True, slots=True)
class SiteSection:
    """A table on a site's page.

    Args:
        rows: the most important ones, at most 20; each has one cell per column.
        total: how many there are in all.
        url: the page that lists all of them.
    """

    title: str
    columns: Sequence[str]
    rows: Sequence[Sequence[Cell]]
    total: int
    url: str


@dataclass(frozen=True, slots=True)
class SitePanel:
    """A table on a tab of a site's page.

    Args:
        rows: each has one cell per column.
        empty: shown if there are none.
        note, warning: shown above the table.
        actions: links to forms, shown as buttons.
    """

    title: str
    columns: Sequence[str]
    rows: Sequence[Sequence[Cell]]
    empty: str = ""
    note: str = ""
    warning: str = ""
    actions: Sequence[Cell] = ()


@dataclass(frozen=True, slots=True)
class SiteBlock:
    """A template on a tab of a site's page, with its context, and the paths of the static files that it needs."""

    template: str
    context: Mapping[str, Any] = field(default_factory=dict)
    scripts: Sequence[str] = ()
    styles: Sequence[str] = ()


@dataclass(frozen=True, slots=True)
class Drop:
    """A connection that a firewall or a network function dropped, for a site's drop log.

    Args:
        at_s: of its latest packet.
        service: such as ``tcp:443``.
        cause: the rule or function.
        website: the name that was blocked, if it is known.
    """

    at_s: float
    source: str
    destination: str
    service: str
    packet_count: int
    cause: Cell
    website: str = ""


@dataclass(frozen=True, slots=True)
class ListUse:
    """Something that refers to a block list.

    Args:
        title: such as ``the chain lyon-web-filter``.
        device_ids: the devices that need the list for it.
        is_ending: only an earlier version refers to the list, and is being replaced.
    """

    title: str
    url: str
    device_ids: Sequence[int] = ()
    is_ending: bool = False


@dataclass(frozen=True, slots=True)
class GroupUse:
    """Something that refers to groups of addresses or ports.

    Args:
        title: such as ``the zone policy shops``.
        references: such as ``addresses:tills``.
        device_ids: the devices whose desired states hold the members.
        check: raises ``InvalidInputError`` if it cannot use the groups as they are now.
    """

    title: str
    url: str
    references: Collection[str]
    device_ids: Sequence[int]
    check: Callable[[], object]


@dataclass(frozen=True, slots=True)
class SiteTab:
    """A tab of a site's page. ``name`` opens it as the URL's fragment, so it must be unique on the page."""

    name: str
    title: str
    panels: Sequence[SitePanel]


@dataclass(frozen=True, slots=True)
class SearchHit:
    """An object that the search found."""

    title: str
    url: str
    detail: str = ""
