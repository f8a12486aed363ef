"""The overview's timeline: events, maintenance windows and configuration changes as spans."""

from collections.abc import Iterable, Iterator
from datetime import datetime
from typing import Final

from django.contrib.postgres.aggregates import ArrayAgg
from django.db.models import Max, Min
from django.db.models.functions import Extract, Floor
from django.utils import timezone

from nfvportal.common.time_axis import Span
from nfvportal.portal.audit.models import AuditEntry
from nfvportal.portal.events.models import Event
from nfvportal.portal.events.words import EVENT_TYPES, event_title
from nfvportal.portal.notices.models import Silence
from nfvportal.portal.notices.words import names_line

# Events that raise no alarm, or not at once: type -> colour.
MOMENTS: Final = {name: known.timeline for name, known in EVENT_TYPES.items() if known.timeline}
SLOT_S: Final = 300  # repetitions within this time are one span
READ: Final = 1000
WORST_FIRST: Final = ("down", "warning", "unknown", "info", "up")
NOT_THE_NETWORK: Final = ("accounts.", "alarms.")  # these changes do not affect traffic


def moments(since: datetime) -> Iterator[Span]:
    """Yield events, maintenance windows and users' changes. Three queries."""
    slot = Floor(Extract("at", "epoch") / SLOT_S)
    events = Event.objects.filter(type__in=MOMENTS, at__gte=since).annotate(slot=slot).values("type", "slot")
    slots = events.annotate(
        first=Min("at"), last=Max("at"), names=ArrayAgg("subject", distinct=True)
    ).order_by("slot")
    for type_, first, last, names in slots.values_list("type", "first", "last", "names"):
        for name in names:
            yield Span(event_title(type_), MOMENTS[type_], first.timestamp(), last.timestamp(), name)
    for window in Silence.objects.during(since, timezone.now()):
        yield Span(
            "Maintenance window",
            "info",
            window.starts_at.timestamp(),
            window.ends_at.timestamp(),
            str(window),
        )
    for entry in AuditEntry.objects.order_by("-id")[:READ]:
        if entry.at < since:
            return
        if entry.actor and not entry.action.startswith(NOT_THE_NETWORK):
            verb = entry.action.partition(".")[2].replace("_", " ")
            change = f"{entry.actor}: {verb} {entry.subject}"
            yield Span("Configuration change", "info", entry.at.timestamp(), entry.at.timestamp(), change)


def together(spans: Iterable[Span], within_s: float) -> list[Span]:
    """Join spans of one row that overlap, or follow each other ``within_s``; worst rows first. Complexity: sorting.

    >>> [(one.start_s, one.end_s, one.says) for one in together(
    ...     [Span("r", "up", 1, 3, "a"), Span("r", "up", 2, None, "b"), Span("r", "up", 0, 0, "c")], 0.5)]
    [(0, 0, 'c'), (1, None, 'a and b')]
    """
    groups: list[list[Span]] = []
    last_s = 0.0
    for span in sorted(spans, key=lambda one: (one.row, one.start_s)):
        end_s = float("inf") if span.end_s is None else span.end_s
        if groups and groups[-1][0].row == span.row and span.start_s <= last_s + within_s:
            groups[-1].append(span)
            last_s = max(last_s, end_s)
        else:
            groups.append([span])
            last_s = end_s
    return sorted(map(_joined, groups), key=lambda one: WORST_FIRST.index(one.state))


def _joined(group: list[Span]) -> Span:
    first = group[0]
    ends = [span.end_s for span in group if span.end_s is not None]
    end_s = max(ends) if len(ends) == len(group) else None
    return Span(
        first.row,
        first.state,
        first.start_s,
        end_s,
        names_line(list(dict.fromkeys(span.says for span in group))),
    )
