"""The event log for people: what they may ask for, and the events that answer."""

from typing import Any

from django import forms
from django.db.models import Q, QuerySet

from nfvportal.alarms.models import Alarm
from nfvportal.events.models import Event, Severity
from nfvportal.events.selectors import event_list
from nfvportal.events.words import EVENT_TYPES
from nfvportal.inventory.models import Device, Site
from nfvportal.notices.forms import MomentField

TITLES = sorted((known.title, name) for name, known in EVENT_TYPES.items())


class EventForm(forms.Form):
    """Which events to show; what is left empty does not count."""

    site = forms.ModelChoiceField(Site.objects.all(), to_field_name="name", required=False, empty_label="any")
    device = forms.ModelChoiceField(
        Device.objects.only("name"), to_field_name="name", required=False, empty_label="any"
    )
    kind = forms.ChoiceField(
        choices=[("", "any"), *((name, title) for title, name in TITLES)],
        required=False,
        label="What happened",
    )
    severity = forms.ChoiceField(choices=[("", "any"), *Severity.choices], required=False)
    since = MomentField(required=False, label="From")
    until = MomentField(required=False)


def event_log(
    *, site: Site | None, device: Device | None, kind: str, severity: str, since: Any, until: Any
) -> QuerySet[Event]:
    """Return events; those of a site are what its devices told, and its alarms. Reports of a state are no news."""
    events = event_list(type=kind, severity=severity, device=device.name if device else "")
    events = events.exclude(type__endswith=".state")
    if site:
        here = dict(site.devices.values_list("pk", "name"))
        alarms = Alarm.objects.filter(Q(site_id=site.pk) | Q(device_id__in=here)).values_list("pk", flat=True)
        told = Q(type__in=("alarms.opened", "alarms.closed"), data__alarm__in=list(alarms))
        events = events.filter(Q(device_name__in=here.values()) | told)
    if since:
        events = events.filter(at__gte=since)
    return events.filter(at__lte=until) if until else events
