"""A site's timeline: the apps' tracks, marks and findings, with the core's alarms, changes and reboots."""

import time
from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass, replace
from datetime import timedelta
from typing import Any, Final

from django.db.models import Q
from django.template.defaultfilters import pluralize
from django.urls import reverse

from nfvportal.plugins import Finding, Mark, Period, SiteHistory, Track
from nfvportal.plugins.registry import registry
from nfvportal.portal.accounts.access import AnyUser, sites_of, within_sites
from nfvportal.portal.alarms.selectors import alarm_data, alarm_list, alarm_spans
from nfvportal.portal.config.changes.selectors import change_lines, change_list, record_list
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.notices.models import Silence
from nfvportal.portal.overview.contributions import contribution, expect

MAX_MARKS, MAX_FINDINGS, MAX_OF_KIND = 300, 60, 100
# A change counts as just before a finding. If that begins at a full minute, the change may lie in that minute.
CHANGE_BEFORE, CHANGE_AFTER_S = timedelta(minutes=10), 60
# A summary is sent after its minute, and one may be late.
STALE_AFTER_S: Final = 200


@dataclass(frozen=True, slots=True)
class Timeline:
    """What a user may see of a site in a period. ``is_complete`` is false if marks or findings were left out."""

    period: Period
    tracks: list[Track]
    marks: list[Mark]
    findings: list[Finding]
    failed_apps: list[str]
    is_complete: bool

    def as_json(self) -> dict[str, Any]:
        """Return the shape of REST, which the page's charts also read."""
        period = self.period
        return {
            "since_s": period.since_s,
            "until_s": period.until_s,
            "step_s": period.step_s,
            "times": list(period.times),
            "tracks": [_track_data(track, period) for track in self.tracks],
            "marks": list(map(asdict, self.marks)),
            "findings": list(map(asdict, self.findings)),
            "failed_apps": self.failed_apps,
            "is_complete": self.is_complete,
        }


def site_timeline(site: Site, user: AnyUser, period: Period, addresses: Sequence[str] = ()) -> Timeline:
    """Return the timeline of a site that the user may see.

    Args:
        addresses: of the host that the question is about, if any.
    """
    parts, failed = [], []
    for app in (each for each in registry().apps.values() if each.site_history):
        if (part := contribution(app.site_history, site, user, period, addresses, read=_checked)) is None:
            failed.append(app.title)
        else:
            parts.append(part)
    changes = list(_changes(site, user, period))
    findings = [each for part in parts for each in part.findings]
    findings.sort(key=lambda each: (each.state != "down", each.since_s - each.until_s))
    shown = [*findings[:MAX_FINDINGS], *_changes_before(findings[:MAX_FINDINGS], changes)]
    marks = [
        *(each for part in parts for each in part.marks),
        *(mark for mark, _ in changes if mark.at_s >= period.since_s),
        *_alarms(site, user, period),
        *_starts(site, period),
        *_maintenance(site, period),
    ]
    marks.sort(key=lambda each: each.at_s)
    tracks = [each for part in parts for each in part.tracks if any(one.points for one in each.series)]
    is_complete = len(findings) <= MAX_FINDINGS and len(marks) <= MAX_MARKS
    return Timeline(
        period, tracks, marks[-MAX_MARKS:], sorted(shown, key=lambda each: each.since_s), failed, is_complete
    )


def _checked(result: object) -> SiteHistory:
    history = expect(SiteHistory, result)
    return SiteHistory(
        [expect(Track, each) for each in history.tracks],
        [expect(Mark, each) for each in history.marks],
        [expect(Finding, each) for each in history.findings],
    )


def _track_data(track: Track, period: Period) -> dict[str, Any]:
    times = period.times
    last_s = (
        max((at_s for each in track.series for at_s in each.points), default=period.since_s) + period.step_s
    )
    series = [
        {
            "name": each.name,
            "values": [None if at_s not in each.points else round(each.points[at_s], 3) for at_s in times],
        }
        for each in track.series
        if each.points
    ]
    is_stale = last_s < min(period.until_s, time.time()) - STALE_AFTER_S
    return {**asdict(replace(track, series=())), "series": series, "last_at_s": last_s, "is_stale": is_stale}


def _changes(site: Site, user: AnyUser, period: Period) -> Iterator[tuple[Mark, list[str]]]:
    """Yield each change with a sentence for each of its first fields."""
    records = record_list(user, site=site.name)
    rows = change_list(records, since=period.since - CHANGE_BEFORE, until=period.until)[: MAX_MARKS + 1]
    for line in change_lines(list(rows), records, user):
        title = "; ".join(diff.title for diff in line.diffs) + f"; and {line.more_count} more" * bool(
            line.more_count
        )
        details = [
            f"{field.label}: {verb} {', '.join(values)[:200]}."
            for diff in line.diffs[:1]
            for field in diff.lines[:3]
            for verb, values in (("removed", field.removed), ("added", field.added))
            if values
        ]
        text = f"{title}, by {line.row.actor or 'the portal'}"
        yield Mark("Change", line.row.at.timestamp(), text, line.row.get_absolute_url()), details


def _may_follow(finding: Finding, change: Mark) -> bool:
    slack_s = CHANGE_AFTER_S if finding.since_s % 60 == 0 else 0
    return -slack_s <= finding.since_s - change.at_s <= CHANGE_BEFORE.total_seconds()


def _changes_before(
    findings: Sequence[Finding], changes: Sequence[tuple[Mark, list[str]]]
) -> Iterator[Finding]:
    """A change alone is no finding. It becomes one if trouble follows."""
    for mark, details in changes:
        if following := [each for each in findings if _may_follow(each, mark)]:
            first = min(following, key=lambda each: abs(each.since_s - mark.at_s))
            minutes = round((first.since_s - mark.at_s) / 60)
            when = f"{minutes} minute{pluralize(minutes)} later" if minutes > 0 else "Within a minute"
            evidence = [*details, f"{when}: {first.message}"]
            message = f"A change came just before trouble began: {mark.text}."
            yield Finding("config.change", mark.at_s, mark.at_s, message, evidence, mark.url, "info")


def _alarms(site: Site, user: AnyUser, period: Period) -> Iterator[Mark]:
    about = Q(site_id=site.pk) | Q(device_id__in=site.devices.values("pk"))
    rows = alarm_list().filter(about, Q(closed_at=None) | Q(closed_at__gte=period.since)).defer("memory")
    for row in within_sites(rows, user, "site_id", device="device_id")[:MAX_MARKS]:
        # An alarm's own page may be closed to site-restricted users.
        page = (sites_of(user) is None and alarm_data(row)["page"]) or reverse("alarms")
        for span in alarm_spans([row]):
            if span.start_s < period.until_s and (span.end_s is None or span.end_s > period.since_s):
                state: Any = span.state
                yield Mark("Alarm", span.start_s, f"{span.row}: {span.says}", page, state=state)


def _starts(site: Site, period: Period) -> Iterator[Mark]:
    """Each stands at the time when the agent connected."""
    devices = {device.name: device for device in site.devices.only("name", "site")}
    events = Event.objects.filter(
        type="inventory.device_online",
        device_name__in=devices,
        at__range=(period.since, period.until),
        data__is_new_boot=True,
    )
    for name, at, data in events.values_list("device_name", "at", "data")[:MAX_OF_KIND]:
        kind, text = (
            ("Reboot", f"{name} rebooted")
            if data.get("is_reboot")
            else ("Agent start", f"The agent of {name} started")
        )
        yield Mark(kind, at.timestamp(), text, devices[name].get_absolute_url())


def _maintenance(site: Site, period: Period) -> Iterator[Mark]:
    for window in Silence.objects.during(period.since, period.until):
        if window.applies_at([site.pk]):
            yield Mark(
                "Maintenance", window.starts_at.timestamp(), window.reason, until_s=window.ends_at.timestamp()
            )
