"""``roles.md``, ``alarms.md`` and ``events.md``: what the manifests declare, one section per app."""

import re
from collections.abc import Callable, Iterator, Sequence
from math import isfinite
from typing import Final

from nfvportal.plugins import AlarmKind, AppManifest, EventType
from nfvportal.plugins.registry import registry
from tools.reference.markdown import UndocumentedError, codes, table

ROLES: Final = """\
Look up what a role makes a device do, and what the machine needs for it. A device can have several roles.

Every device also needs [what the agent needs](../devices.md#enrol-a-device). [Ports](ports.md) lists the firewall rules."""
ALARMS: Final = """\
Look up what an alarm means, and when it opens and closes. [Notifications](../notifications.md) explains how to receive alarms.

| Column | Meaning |
|---|---|
| Severity | *critical*: traffic is affected now. *warning*: it will be, or redundancy is lost. |
| Opens | How long the condition must last. "5× per hour": it also opens at the fifth occurrence within an hour, however short each was. Such a flapping alarm stays open until the condition has been absent for a fifth of an hour. |
| Closes | How long the condition must be absent. Alarms close automatically; acknowledging one does not close it. |

The name after each title is the alarm's `kind` in the API, in webhooks and in [metrics](metrics.md). The delays are defaults, which you can [change](../notifications.md#change-an-alarms-delays)."""
EVENTS: Final = """\
Look up the types in the event log. An event records one occurrence; a condition that lasts is an [alarm](alarms.md).

Read events under **Events**, with `GET /api/v1/events/?type=TYPE`, or from the [live stream](rest.md#live-stream). In a message,
`{{subject}}` is the object concerned, `{{device}}` is the reporting device, and other names are keys of the event's `data`.

Events are kept for {days:g} days, up to {rows_per:,} of each type per device. Beyond {rows:,} in total, the most numerous types lose
their oldest events. So a flood of one type, such as alerts, does not displace the others."""


def roles_page() -> Iterator[str]:
    """Yield the blocks of ``roles.md``."""
    _require([name for name, role in registry().roles.items() if not (role.description and role.requires)])
    yield from ("# Device roles", ROLES)
    yield from _sections(
        ("Role", "Function", "Requirements"),
        lambda app: [(f"`{name}`", role.description, role.requires) for name, role in app.roles.items()],
    )


def alarms_page() -> Iterator[str]:
    """Yield the blocks of ``alarms.md``."""
    _require([name for name, kind in registry().alarms.items() if kind.is_raised and not kind.description])
    yield from ("# Alarms", ALARMS)
    yield from _sections(
        ("Alarm", "Severity", "Opens", "Closes", "Meaning"),
        lambda app: [
            (f"**{kind.title}** `{name}`", kind.severity, _opens(kind), _closes(kind), kind.description)
            for name, kind in app.alarms.items()
            if kind.is_raised
        ],
    )


def events_page() -> Iterator[str]:
    """Yield the blocks of ``events.md``."""
    kept = registry().retention["events.Event"]
    yield from ("# Events", EVENTS.format(days=kept.days, rows=kept.rows, rows_per=kept.rows_per))
    yield from _sections(
        ("Type", "Title", "Message", "Sent by"),
        lambda app: [
            (f"`{name}`", event.title, re.sub(r"\{\w+\}", r"`\g<0>`", event.message), _senders(event))
            for name, event in app.events.items()
        ],
    )


def _senders(event: EventType) -> str:
    return "unchecked" if event.owner is None else codes(event.owner.roles) or "portal"


def _require(undescribed: Sequence[str]) -> None:
    if undescribed:
        raise UndocumentedError(f"complete the description of {codes(undescribed)} in the manifest")


def _sections(
    headings: Sequence[str], rows_of: Callable[[AppManifest], Sequence[Sequence[str]]]
) -> Iterator[str]:
    for app in registry().manifests:
        if rows := rows_of(app):
            yield from (f"## {app.title}", table(headings, rows))


def _opens(kind: AlarmKind) -> str:
    flapping = f", or {kind.flaps}× per hour" if kind.flaps and kind.opens_after_s else ""
    return _after(kind.opens_after_s) + flapping


def _closes(kind: AlarmKind) -> str:
    return _after(kind.closes_after_s + (kind.silence_s if isfinite(kind.silence_s) else 0))


def _after(duration_s: float) -> str:
    if not duration_s:
        return "at once"
    return f"after {duration_s:g} s" if duration_s % 60 else f"after {duration_s / 60:g} min"
