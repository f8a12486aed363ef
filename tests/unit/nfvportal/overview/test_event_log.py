"""The event log: every kind has a sentence, filters find what they say, and pages go on where the last ended."""

import re
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from django.utils import timezone

from nfvportal.plugins.registry import registry
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.events.models import Event
from nfvportal.portal.events.words import EVENT_TYPES, event_sentence
from tests import CHECKOUT
from tests.support.nights import night_make, sites_make
from tests.support.people import session_client

TOLD = re.compile(
    r'(?:emit|_emit|_log|_note|_tell|_event_about)\(\s*(?:\w+, )?"(\w+\.[\w.]+)"|\btype="(\w+\.\w+)"'
)


def event_make(at: datetime | None = None, **fields: Any) -> Event:
    return Event.objects.create(
        at=at or timezone.now(), **{"type": "wan.link_failed", "severity": "alarm", **fields}
    )


def log(**query: Any) -> str:
    answer = session_client("viewer", name=f"v{timezone.now().timestamp()}").get("/events/", query)
    assert answer.status_code == 200
    return " ".join(answer.content.decode().split())


def test_every_kind_of_event_in_the_source_has_words() -> None:
    files = [path for folder in ("apps", "nfvportal") for path in (CHECKOUT / folder).rglob("*.py")]
    told = {name for path in files for found in TOLD.findall(path.read_text()) for name in found if name}
    assert len(told) > 20
    told -= {"desired.changed", "agent.update", "agent.lease"}  # processes of the portal tell each other
    told = {name for name in told | set(registry().reactions) if not name.endswith(".state")}
    assert told - EVENT_TYPES.keys() == set()


def test_an_event_is_a_sentence_whatever_a_device_sent() -> None:
    failed = Event(type="wan.link_failed", subject="dsl", device_name="gw-a")
    failed.data = {"link": "dsl", "detection_ms": 31.25, "action_ms": 2.0}
    assert event_sentence(failed) == "dsl failed: gw-a detected it in 31.2 ms and rerouted in 2 ms."
    failed.data = {"link": {"{0}": None}, "subject": 7}
    assert event_sentence(failed) == "Link failed: dsl"
    assert event_sentence(Event(type="dns.zone_moved", subject="example")) == "Zone moved: example"


@pytest.mark.django_db
def test_a_site_has_what_its_devices_told_and_its_alarms() -> None:
    sites = sites_make(4)
    night_make(sites)
    alarm = Alarm.objects.get(site_id=sites[1].pk)
    event_make(type="alarms.opened", subject="nice-fiber", data={"alarm": alarm.pk, "words": "It is down."})
    event_make(type="wan.gateway.state", severity="info", subject="nice-gw", device_name="nice-gw")
    assert "Alarm for nice-fiber: It is down." in log(site="nice")
    assert "lyon-fiber failed" not in log(site="nice")
    assert "lyon-fiber failed: lyon-gw detected" in log(site="lyon")
    assert "lyon-fiber failed" in log(device="lyon-gw", kind="wan.link_failed", severity="alarm")
    assert "No events match" in log(device="nice-gw")
    assert "No site has this name." in log(site="nowhere")


@pytest.mark.django_db
def test_pages_follow_the_time_of_events_not_that_of_their_arrival() -> None:
    start = datetime(2026, 1, 1, tzinfo=UTC)
    order = [*range(0, 250, 2), *range(1, 250, 2)]  # the odd ones were told late
    Event.objects.bulk_create(
        Event(type="test.seen", at=start + timedelta(minutes=at // 2), severity="info", subject=f"n{at:03}")
        for at in order
    )
    client, address, seen = session_client("viewer"), "/events/", []
    while address:
        page = client.get(address)
        seen += [event.subject for event, *_ in page.context["events"]]
        address = page.context["next_url"]
    assert len(seen) == len(set(seen)) == 250
    assert [int(name[1:]) // 2 for name in seen] == [at // 2 for at in reversed(range(250))]
    between = log(since="2026-01-01T00:10", until="2026-01-01T00:11")
    assert re.findall(r"n\d{3}", between) == ["n023", "n022", "n021", "n020"]
    assert client.get("/events/?cursor=mistyped").status_code == 302


@pytest.mark.django_db
def test_a_restricted_user_sees_the_events_that_rest_shows_them(restricted) -> None:
    sites = sites_make(2)
    for site in sites:
        device = site.devices.get()
        event_make(
            type="inventory.device_offline", subject=device.name, device_id=device.pk, device_name=device.name
        )
    event_make(type="alarms.opened", subject="network-wide", data={"words": "It is down."})
    client = restricted(sites[1])
    response = client.get("/events/")
    over_rest = [event["id"] for event in client.get("/api/v1/events/").json()["results"]]
    assert [row.event.pk for row in response.context["events"]] == over_rest
    assert len(over_rest) == 1
    assert "lyon" not in response.text
    assert "No site has this name." in client.get("/events/", {"site": "lyon"}).text
    assert "No device has this name." in client.get("/events/", {"device": "lyon-gw"}).text
