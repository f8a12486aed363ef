"""The event log's filters and rows."""

from collections.abc import Sequence
from datetime import datetime
from typing import Any, NamedTuple

from django import forms
from django.db.models import Q, QuerySet

from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.events.models import Event, Severity
from nfvportal.portal.events.selectors import event_list
from nfvportal.portal.events.words import EVENT_TYPES, event_sentence
from nfvportal.portal.inventory.models import Device, Site
from nfvportal.portal.web.pages.widgets import MomentField

TITLES = sorted((known.title, name) for name, known in EVENT_TYPES.items())


def _name_field(rows: QuerySet[Any], noun: str) -> "forms.ModelChoiceField[Any]":
    """Return a text field with suggestions: a drop-down list of thousands of names is slow to render and to use."""
    attributes = {"list": f"{noun}-names", "placeholder": "All", "autocomplete": "off", "spellcheck": "false"}
    return forms.ModelChoiceField(
        rows,
        to_field_name="name",
        required=False,
        widget=forms.TextInput(attributes),
        error_messages={"invalid_choice": f"No {noun} has this name."},
    )


class EventForm(forms.Form):
    """The filters; empty fields are ignored."""

    site = _name_field(Site.objects.all(), "site")
    device = _name_field(Device.objects.only("name"), "device")
    kind = forms.ChoiceField(
        choices=[("", "All"), *((name, title) for title, name in TITLES)], required=False, label="Type"
    )
    severity = forms.ChoiceField(choices=[("", "All"), *Severity.choices], required=False)
    since = forms.DateTimeField(widget=MomentField.widget, required=False, label="From")
    until = forms.DateTimeField(widget=MomentField.widget, required=False)

    def offer(self, sites: QuerySet[Site], devices: QuerySet[Device]) -> None:
        """Accept only these names, so that an error does not reveal which others exist."""
        self.fields["site"] = _name_field(sites, "site")
        self.fields["device"] = _name_field(devices, "device")


class EventRow(NamedTuple):
    """An event in a table; ``device_url`` is empty if it has no device, or the device was deleted."""

    event: Event
    message: str
    device_url: str


def event_log(
    *,
    site: Site | None = None,
    device: Device | None = None,
    kind: str = "",
    severity: str = "",
    since: datetime | None = None,
    until: datetime | None = None,
) -> QuerySet[Event]:
    """Return events other than periodic state reports. A site's events are those of its devices and its alarms."""
    events = event_list(type=kind, severity=severity, device=device.name if device else "")
    events = events.exclude(type__endswith=".state")
    if site:
        here = dict(site.devices.values_list("pk", "name"))
        alarms = Alarm.objects.filter(Q(site_id=site.pk) | Q(device_id__in=here)).values_list("pk", flat=True)
        of_alarms = Q(type__in=("alarms.opened", "alarms.closed"), data__alarm__in=list(alarms))
        events = events.filter(Q(device_name__in=here.values()) | of_alarms)
    if since:
        events = events.filter(at__gte=since)
    return events.filter(at__lte=until) if until else events


def event_rows(events: Sequence[Event]) -> list[EventRow]:
    """Return events with their messages. One query."""
    devices = Device.objects.filter(pk__in={event.device_id for event in events}).only("pk")
    urls: dict[int | None, str] = {device.pk: device.get_absolute_url() for device in devices}
    return [EventRow(event, event_sentence(event), urls.get(event.device_id, "")) for event in events]
