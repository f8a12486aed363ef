"""Failovers: what gateways report, merged into one event per failure."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from operator import attrgetter
from typing import Any, NamedTuple

from django.db import transaction
from django.db.models import Q
from django.utils import timezone

from apps.wan.pairs.engine.pair_verdict import WORKING
from apps.wan.pairs.portal.announcements import LinkChange, announce_links
from apps.wan.pairs.portal.mapping import merged_direction
from apps.wan.pairs.portal.models import Drill, FailoverEvent, LinkState, WanLink
from apps.wan.pairs.portal.reports import (
    FAILED,
    RESTORED,
    KnownLink,
    known_links,
    link_states_of,
    moment_of,
    report_of,
)
from apps.wan.pairs.portal.selectors import is_drilled
from nfvportal.portal.base.bulk_sql import rows_update
from nfvportal.portal.events.models import Event

COST_DELAY = timedelta(seconds=2.8)
# Failovers that ended this long before a report are not considered for it.
LOOKED_BACK = timedelta(minutes=10)
MERGE_WITHIN = timedelta(seconds=5)
# A silence is a pause before it is a failure. Both date from its start, apart from rounding.
SAME_SILENCE = timedelta(seconds=0.1)
_OF_FIRST_REPORT = (
    "direction",
    "last_heard_at",
    "detected_at",
    "acted_at",
    "detection_ms",
    "action_ms",
    "moves",
)


class LinkWord(NamedTuple):
    """What a gateway says of a link."""

    state: str
    direction: str
    since: datetime

    def replaces(self, known: LinkState) -> bool:
        """Whether it says something else than what is known, and is not older."""
        if {self.state, known.state} == {"down", "pausing"} and abs(self.since - known.since) < SAME_SILENCE:
            return self.state == "down"
        is_older = self.since < known.since <= timezone.now()
        return not is_older and (known.state, known.direction) != (self.state, self.direction)


class LinkReport(NamedTuple):
    """One gateway's report about one link. ``kind`` is ``failed`` or ``restored`` for an event of its own."""

    link: KnownLink
    device_id: int
    word: LinkWord
    kind: str = ""
    data: Mapping[str, Any] = {}
    device_name: str = ""

    @property
    def is_known(self) -> bool:
        """Whether it only repeats the stored state."""
        link = self.link
        told = self.word.state, self.word.direction, self.data.get("mtu_bytes", link.mtu_bytes)
        return not self.kind and told == (link.state, link.direction, link.mtu_bytes)


def link_reports(events: Sequence[Event]) -> list[LinkReport]:
    """Return what events say about links that end at their gateways, in their order."""
    said: list[tuple[Event, str, LinkWord, str, Mapping[str, Any]]] = []
    for event in events:
        if event.type == "wan.link_failed" and (data := report_of(FAILED, event)):
            word = LinkWord("down", data["direction"], moment_of(data["detected_at_s"]))
            said.append((event, data["link"], word, "failed", data))
        elif event.type == "wan.link_restored" and (data := report_of(RESTORED, event)):
            said.append(
                (event, data["link"], LinkWord("up", "", moment_of(data["up_at_s"])), "restored", data)
            )
        elif event.type == "wan.gateway.state":
            for each in link_states_of(event):
                word = LinkWord(each["state"], each["direction"], moment_of(each["since_s"]))
                said.append((event, each["name"], word, "", {"mtu_bytes": each.get("mtu_bytes")}))
    links = known_links((event.device_id or 0, name) for event, name, *_ in said)
    return [
        LinkReport(link, event.device_id, word, kind, facts, event.device_name)
        for event, name, word, kind, facts in said
        if event.device_id and (link := links.get((event.device_id, name)))
    ]


def link_reports_record(reports: Sequence[LinkReport]) -> set[int]:
    """Store states and failovers, and return the site pairs that changed. Recording a report twice changes nothing.

    Complexity: a constant number of queries, and one for each failover of a link that has had a failover test.
    """
    link_ids = {report.link.id for report in reports if not report.is_known}
    if not (reports := [report for report in reports if report.link.id in link_ids]):
        return set()
    with transaction.atomic():
        failed_at = [report.word.since for report in reports if report.kind == "failed"]
        records = _locked_records(link_ids, min(failed_at, default=timezone.now()) - LOOKED_BACK)
        changes = [
            change
            for report in reports
            if report.link.id in records and (change := records[report.link.id].take(report))
        ]
        LinkState.objects.bulk_create(
            [each.states[device_id] for each in records.values() for device_id in each.changed_devices],
            update_conflicts=True,
            unique_fields=("wan_link", "device"),
            update_fields=(*LinkWord._fields, "mtu_bytes", "updated_at"),
        )
        rows_update([each.row for each in records.values() if each.is_first_up], ["first_up_at"])
        failovers = [row for each in records.values() for row in each.changed_failovers.values()]
        for is_open in (False, True):  # a link has at most one open failover, also between two statements
            stored = [row for row in failovers if row.pk and (row.restored_at is None) == is_open]
            rows_update(stored, [*_OF_FIRST_REPORT, "reports", "restored_at", "is_drill", "cost_due_at"])
        FailoverEvent.objects.bulk_create([row for row in failovers if row.pk is None])
        announce_links(changes)
    return {change.link.pair_id for change in changes}


@dataclass(slots=True)
class _LinkRecord:
    """A locked link's states by gateway and its recent failovers, which reports change in memory."""

    row: WanLink
    has_drills: bool
    is_first_up: bool = False
    states: dict[int, LinkState] = field(default_factory=dict)
    failovers: list[FailoverEvent] = field(default_factory=list)
    changed_devices: set[int] = field(default_factory=set)
    changed_failovers: dict[int, FailoverEvent] = field(
        default_factory=dict
    )  # by identity: new ones have no key

    def take(self, report: LinkReport) -> LinkChange | None:
        """Apply a report; return what pages shall hear of it."""
        if not self._set_state(report) and not report.kind:
            return None
        if self.row.first_up_at is None and report.word.state in WORKING:
            self.row.first_up_at, self.is_first_up = report.word.since, True
        is_failure = report.kind == "failed" and not self._is_being_set_up(report)
        failover = self._add_failure(report) if is_failure else None
        # The restore may have been recorded first.
        closed = self._close()
        event = "failover_recorded" if failover else "link_changed"
        return LinkChange(report.link, event, failover or closed, report.data.get("map"))

    def _is_being_set_up(self, report: LinkReport) -> bool:
        """Whether a gateway misses a link that has never worked, as until both ends have the tunnel's keys."""
        first_up_at = self.row.first_up_at
        is_new = first_up_at is None or report.word.since < first_up_at + MERGE_WITHIN
        return is_new and report.data.get("has_worked") is False

    def _set_state(self, report: LinkReport) -> bool:
        known = self.states.get(report.device_id)
        state = known or LinkState(wan_link_id=self.row.pk, device_id=report.device_id)
        if is_changed := known is None or report.word.replaces(known):
            state.state, state.direction, state.since = report.word
        if report.data.get("mtu_bytes", state.mtu_bytes) != state.mtu_bytes and not report.kind:
            state.mtu_bytes, is_changed = report.data["mtu_bytes"], True
        if is_changed:
            self.states[report.device_id], state.pk = state, None  # it is written by link and device
            self.changed_devices.add(report.device_id)
        return is_changed

    def _add_failure(self, report: LinkReport) -> FailoverEvent:
        """Return the failover that a report belongs to, with the report in it."""
        data, detected_at = report.data, report.word.since
        for known in self.failovers:
            if known.reports.get(report.device_name, {}).get("detected_at_s") == data["detected_at_s"]:
                return known
        failover = self._changed(self._failover_at(detected_at))
        if not failover.reports or detected_at < failover.detected_at:
            for name in _OF_FIRST_REPORT:
                setattr(failover, name, moment_of(data[f"{name}_s"]) if name.endswith("_at") else data[name])
        kept = ("direction", "detected_at_s", "detection_ms", "action_ms", "moves")
        failover.reports = {**failover.reports, report.device_name: {name: data[name] for name in kept}}
        failover.direction, failover.moves = (
            merged_direction(failover.reports),
            failover.moves or data["moves"],
        )
        failover.cost_due_at = timezone.now() + COST_DELAY
        # It is closed again at once unless a gateway still calls the link down.
        self._changed(max(self.failovers, key=attrgetter("detected_at"))).restored_at = None
        return failover

    def _failover_at(self, at: datetime) -> FailoverEvent:
        """Return the earliest failover that was going on then or began within ``MERGE_WITHIN``, or else a new one."""
        for known in sorted(self.failovers, key=attrgetter("detected_at")):
            if (
                known.restored_at is None or known.restored_at > at
            ) and known.detected_at <= at + MERGE_WITHIN:
                return known
        # A report that waited at the agent while the link failed again tells of a failure that is over.
        next_at = min((each.detected_at for each in self.failovers if each.detected_at > at), default=None)
        is_drill = self.has_drills and is_drilled(self.row, at)
        self.failovers.append(
            FailoverEvent(wan_link=self.row, detected_at=at, restored_at=next_at, is_drill=is_drill)
        )
        return self.failovers[-1]

    def _close(self) -> FailoverEvent | None:
        """End the open failover, if there is one, at the moment since when every gateway trusts the link."""
        failover = next((each for each in self.failovers if each.restored_at is None), None)
        if failover is None or any(state.state not in WORKING for state in self.states.values()):
            return None
        failover.restored_at = max(failover.detected_at, *(state.since for state in self.states.values()))
        # A link that does not come back after its drill has failed.
        failover.is_drill = failover.is_drill and is_drilled(
            self.row, failover.restored_at, is_returning=True
        )
        return self._changed(failover)

    def _changed(self, failover: FailoverEvent) -> FailoverEvent:
        return self.changed_failovers.setdefault(id(failover), failover)


def _locked_records(link_ids: set[int], since: datetime) -> dict[int, _LinkRecord]:
    """Lock links until the transaction ends: whatever follows from a state is written by one task at a time."""
    locked = (
        WanLink.objects.filter(pk__in=link_ids)
        .order_by("pk")
        .select_for_update(no_key=True)
        .only("pair", "first_up_at")
    )
    drilled = set(Drill.objects.filter(wan_link__in=link_ids).values_list("wan_link", flat=True))
    records = {row.pk: _LinkRecord(row, row.pk in drilled) for row in locked}
    for state in LinkState.objects.filter(wan_link__in=records):
        records[state.wan_link_id].states[state.device_id] = state
    for failover in FailoverEvent.objects.filter(
        Q(restored_at=None) | Q(restored_at__gte=since), wan_link__in=records
    ):
        records[failover.wan_link_id].failovers.append(failover)
    return records
