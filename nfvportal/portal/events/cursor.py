"""Follows the event log without missing an event.

An ID is assigned at the insert but becomes visible at the commit, so event 7 can appear after event 8. A cursor
therefore holds the highest ID that was read, and the recent gaps below it.
"""

import re
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from django.db.models import Q, QuerySet

from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.events.models import Event

# A gap that is older than this was a rollback or a deletion.
GAP_TIMEOUT_S: Final = 600
MAX_GAPS: Final = 100
MAX_SCANNED: Final = 5000
_CURSOR: Final = re.compile(rf"\d{{1,18}}(_\d{{1,18}}-\d{{1,18}}-\d{{1,18}}){{0,{MAX_GAPS}}}", re.ASCII)


class Gap(NamedTuple):
    """IDs that an open transaction may still commit."""

    first: int
    last: int
    expires_s: int


@dataclass(frozen=True, slots=True)
class EventPage:
    """Events in order of ID, and the cursor to continue with."""

    events: Sequence[Event]
    cursor: str
    has_more: bool


def events_after(cursor: str, wanted: QuerySet[Event], limit: int) -> EventPage:
    """Return the next events among ``wanted``. An empty cursor starts now, and ``0`` at the oldest event."""
    if not cursor:
        return EventPage([], str(Event.objects.values_list("pk", flat=True).first() or 0), False)
    highest, gaps = _parse(cursor)
    unread = Q(("pk__gt", highest), *(("pk__range", (gap.first, gap.last)) for gap in gaps), _connector=Q.OR)
    scanned = dict(Event.objects.filter(unread).order_by("pk").values_list("pk", "created_at")[:MAX_SCANNED])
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
