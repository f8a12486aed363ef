"""Follows the event log, or the audit log, without missing an entry.

An ID is assigned at the insert but becomes visible at the commit, so event 7 can appear after event 8. A cursor
therefore holds the highest ID that was read, and the recent gaps below it.
"""

import re
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final, Generic, NamedTuple, TypeVar

from django.db.models import Model, Q, QuerySet

from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.events.models import Event

# A gap that is older than this was a rollback or a deletion.
GAP_TIMEOUT_S: Final = 600
Row = TypeVar("Row", bound=Model)
MAX_GAPS: Final = 100
MAX_SCANNED: Final = 5000
_CURSOR: Final = re.compile(rf"\d{{1,18}}(_\d{{1,18}}-\d{{1,18}}-\d{{1,18}}){{0,{MAX_GAPS}}}", re.ASCII)


class Gap(NamedTuple):
    """IDs that an open transaction may still commit."""

    first: int
    last: int
    expires_s: int


@dataclass(frozen=True, slots=True)
class EventPage(Generic[Row]):
    """Events in order of ID, and the cursor to continue with."""

    events: Sequence[Row]
    cursor: str
    has_more: bool


def cursor_at_end(table: type[Model]) -> str:
    """Return the cursor that starts now."""
    return str(table._default_manager.order_by("-pk").values_list("pk", flat=True).first() or 0)


def pruned_count(cursor: str) -> int:
    """Return how many events after a cursor have been deleted for their age."""
    highest, oldest = _parse(cursor)[0], Event.objects.order_by("pk").values_list("pk", flat=True).first()
    return max(oldest - highest - 1, 0) if highest and oldest else 0


def events_after(
    cursor: str, wanted: QuerySet[Row], limit: int, stored_at: str = "created_at"
) -> EventPage[Row]:
    """Return the next events among ``wanted``. An empty cursor starts now, and ``0`` at the oldest event.

    Args:
        stored_at: the column with the time of the insert.
    """
    if not cursor:
        return EventPage([], cursor_at_end(wanted.model), False)
    highest, gaps = _parse(cursor)
    unread = Q(("pk__gt", highest), *(("pk__range", (gap.first, gap.last)) for gap in gaps), _connector=Q.OR)
    scanned = dict(
        wanted.model._default_manager.filter(unread).order_by("pk").values_list("pk", stored_at)[:MAX_SCANNED]
    )
    events = list(wanted.filter(pk__in=scanned).order_by("pk")[:limit])
    is_full = len(events) == limit
    read = [pk for pk in scanned if not is_full or pk <= events[-1].pk]
    gaps = [rest for gap in gaps for rest in _without(gap, read)]
    for pk in read:
        if pk > highest + 1:
            gaps.append(Gap(highest + 1, pk - 1, int(scanned[pk].timestamp()) + GAP_TIMEOUT_S))
        highest = max(highest, pk)
    has_more = is_full or len(scanned) == MAX_SCANNED
    now_s = time.time()
    kept = [gap for gap in gaps if gap.expires_s > now_s or (has_more and gap.last > read[-1])]
    parts = [str(highest), *("-".join(map(str, gap)) for gap in kept[-MAX_GAPS:])]
    return EventPage(events, "_".join(parts), has_more)


def _parse(cursor: str) -> tuple[int, list[Gap]]:
    if not _CURSOR.fullmatch(cursor):
        raise InvalidInputError("cursor", "must be the cursor of an earlier response, or an event ID")
    highest, *gaps = cursor.split("_")
    return int(highest), [Gap(*map(int, gap.split("-"))) for gap in gaps]


def _without(gap: Gap, sorted_ids: Sequence[int]) -> Iterator[Gap]:
    first = gap.first
    for pk in [*(pk for pk in sorted_ids if gap.first <= pk <= gap.last), gap.last + 1]:
        if pk > first:
            yield Gap(first, pk - 1, gap.expires_s)
        first = pk + 1
