"""What a message says: for somebody who is woken by it."""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime

from django.conf import settings
from django.utils.text import capfirst

from nfvportal.portal.alarms.kinds import KINDS
from nfvportal.portal.alarms.models import Alarm

NAMES_SHOWN = 8
ALARMS_SHOWN = 10
SHARED_FROM_SITES = 2
Places = Mapping[int, str]


def severity_of(alarms: Iterable[Alarm]) -> str:
    """Return the worst severity."""
    return "critical" if any(KINDS[alarm.kind].severity == "critical" for alarm in alarms) else "warning"


def felt_by(alarm: Alarm, places: Places) -> str:
    """Return who feels an alarm: its site, or the thing itself where no site is known."""
    return places.get(alarm.site_id or 0, alarm.subject)


def names_line(names: Sequence[str]) -> str:
    """Return names as one reads them aloud.

    >>> names_line(["Ulm"]), names_line(["Ulm", "Bonn", "Trier"])
    ('Ulm', 'Ulm, Bonn and Trier')
    """
    shown = list(names[:NAMES_SHOWN])
    if len(names) > NAMES_SHOWN:
        shown.append(f"{len(names) - NAMES_SHOWN} more")
    return f"{', '.join(shown[:-1])} and {shown[-1]}" if shown[1:] else "".join(shown)


def shared_causes(alarms: Iterable[Alarm], places: Places) -> list[str]:
    """Return the causes that affect the most sites, if several share one."""
    felt = sorted({(cause, felt_by(alarm, places)) for alarm in alarms for cause in alarm.causes})
    counts = Counter(cause for cause, _ in felt)
    most = max([SHARED_FROM_SITES, *counts.values()])
    return [cause for cause, count in counts.items() if count == most]


def sentence_of(alarms: Iterable[Alarm], places: Places) -> str:
    """Return an incident's title. It begins with the cause that several sites share, unless others are worse off."""
    rows = _worst_first(alarms)
    if not (leading := shared_causes(rows, places)):
        causes = [set(alarm.causes) for alarm in rows if alarm.causes]
        common = sorted(set.intersection(*causes)) if causes else []
        return _impacts(rows, places) + (f" ({', '.join(common)})" if common else "")
    names = {felt_by(alarm, places) for alarm in rows if any(cause in leading for cause in alarm.causes)}
    hit = [alarm for alarm in rows if felt_by(alarm, places) in names]
    others = [alarm for alarm in rows if felt_by(alarm, places) not in names]
    parts = [f"{capfirst(names_line(leading))}: {_impacts(hit, places)}", _impacts(others, places)]
    is_worse = (severity_of(others), severity_of(hit)) == ("critical", "warning")
    return ". ".join(filter(None, reversed(parts) if is_worse else parts))


def _impacts(rows: Sequence[Alarm], places: Places) -> str:
    """Return who feels what; each name stands with its worst alarm."""
    parts, named = [], set[str]()
    for kind in dict.fromkeys(alarm.kind for alarm in rows):
        names = dict.fromkeys(felt_by(alarm, places) for alarm in rows if alarm.kind == kind)
        fresh = sorted(names.keys() - named)
        named |= names.keys()
        if fresh:
            row = KINDS[kind]
            line = names_line(fresh)
            parts.append(f"{line} {row.impact}" if row.impact else f"{row.title}: {line}")
    return "; ".join(parts)


def text_of(alarms: Sequence[Alarm], places: Places, takers: Iterable[str]) -> str:
    """Return what stands below the sentence: since when, who has it, each alarm, where to look."""
    since = min(alarm.began_at for alarm in alarms if alarm.began_at)
    holder = names_line(sorted(set(takers)))
    lines = [f"Since {moment(since)}. " + (f"Acknowledged by {holder}." if holder else "Not acknowledged.")]
    lines += [f"- {felt_by(alarm, places)}: {alarm.words}" for alarm in _worst_first(alarms)[:ALARMS_SHOWN]]
    if len(alarms) > ALARMS_SHOWN:
        lines.append(f"- and {len(alarms) - ALARMS_SHOWN} more alarms")
    return "\n".join([*lines, f"{settings.PORTAL_URL}/alarms/"])


def _worst_first(alarms: Iterable[Alarm]) -> list[Alarm]:
    return sorted(
        alarms, key=lambda alarm: (KINDS[alarm.kind].severity != "critical", not alarm.causes, alarm.pk)
    )


def moment(at: datetime) -> str:
    """Return a time as it stands in messages.

    >>> from datetime import UTC
    >>> moment(datetime(2026, 5, 4, 3, 1, tzinfo=UTC))
    '03:01 UTC on 4 May'
    """
    return f"{at:%H:%M} UTC on {at.day} {at:%b}"
