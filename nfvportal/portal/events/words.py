"""Title, severity and message of an event, from its ``EventType``."""

import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from nfvportal.common.inputs.nested import value_text
from nfvportal.plugins.manifest import EventSeverity
from nfvportal.plugins.registry import registry
from nfvportal.portal.events.models import Event

EVENT_TYPES = registry().events
_DOUBLED_FULL_STOP = re.compile(r"\.\.(?= |$)")


def severity_of(event_type: str) -> EventSeverity:
    """Return the severity of an event that an agent reports."""
    return EVENT_TYPES[event_type].severity if event_type in EVENT_TYPES else "info"


def event_title(event_type: str) -> str:
    """Return what a kind of event is called; of unknown ones, the words of its name.

    >>> event_title("alarms.opened"), event_title("dns.zone_moved")
    ('Alarm opened', 'Zone moved')
    """
    known = EVENT_TYPES.get(event_type)
    return known.title if known else event_type.partition(".")[2].replace("_", " ").capitalize() or event_type


def event_sentence(event: Event) -> str:
    """Return what an event says. One that lacks what its sentence needs is told by title and subject."""
    known = EVENT_TYPES.get(event.type)
    told = {
        **{name: _plain(value) for name, value in event.data.items()},
        "subject": event.subject,
        "device": event.device_name or event.subject,
    }
    for who in told.keys() & {"actor", "by"}:
        told[who] = told[who] or "The portal"
    with suppress(KeyError):
        if known:
            return _DOUBLED_FULL_STOP.sub(".", known.message.format_map(told))
    return f"{event_title(event.type)}: {event.subject or event.device_name}"


def _plain(value: Any) -> str:
    if isinstance(value, float):
        return f"{value:.1f}".removesuffix(".0")
    if isinstance(value, list | Mapping):
        return value_text(value) or ("none" if isinstance(value, Mapping) else "")
    return "none" if value is None else str(value)
