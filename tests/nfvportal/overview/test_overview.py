"""The start page: one sentence that is true, problems by cause, sites worst first; always as few queries."""

import cProfile
import time

import pytest
from django.db import connection
from django.test import Client
from django.test.utils import CaptureQueriesContext
from django.utils import timezone
from django.utils.html import escape

from nfvportal.alarms.models import Alarm
from nfvportal.health import heartbeats
from nfvportal.health.heartbeats import valkey
from nfvportal.health.selectors import STALE_S
from nfvportal.inventory.models import Device, Site
from nfvportal.overview.selectors import overview_get
from nfvportal.queues import QUEUES
from tests.support.nights import night_make, sites_make
from tests.support.people import session_client

pytestmark = pytest.mark.django_db
CALLS_MAX = 1_000_000  # function calls for the page with 200 sites; it needs about a quarter of that


def page_of(client: Client) -> str:
    """Return the start page with the white space of a browser."""
    answer = client.get("/")
    assert answer.status_code == 200
    return " ".join(answer.content.decode().split())


def test_an_empty_portal_says_how_to_begin() -> None:
    assert "An administrator adds the first site" in page_of(session_client("viewer"))
    assert 'href="/wan/sites/add/"' in page_of(session_client("admin", name="a"))


def workers_seen(ago_s: float) -> None:
    """Let all workers have told that they live, so long ago."""
    for queue in QUEUES:
        valkey().set(heartbeats.PREFIX + queue, time.time() - ago_s)


def test_a_quiet_night_is_one_sentence() -> None:
    sites_make()
    workers_seen(ago_s=0)
    page = page_of(session_client("operator"))
    assert "all well" in page
    assert "All 8 sites work." in page
    assert "No alarm is open." in page
    assert "data-post" not in page


def test_while_workers_are_silent_nothing_is_green() -> None:
    sites_make()
    workers_seen(ago_s=STALE_S + 5)
    verdict = overview_get()["verdict"]
    assert verdict.word == "needs a look"
    assert "All 8 sites work. The portal itself is unwell" in verdict.sentence


def test_a_bad_night_names_sites_causes_and_who_has_them() -> None:
    sites = sites_make()
    night_make(sites)
    shown = overview_get()
    verdict = shown["verdict"]
    assert verdict.word == "act now"
    assert verdict.sentence.startswith(
        "Lyon is in trouble now; Nantes is silent; Nice and Paris have faults that their traffic survives; "
        "the other 4 work. Also: Cluster has no leader: control."
    )
    assert [(one.sentence, len(one.alarms)) for one in shown["problems"]] == [
        (
            "Lyon lost all links; Nice and Paris lost a link and failed over (provider Nordlink)",
            4,
        ),
        ("Cluster has no leader: control", 1),  # somebody has it
    ]
    assert [line.state for line in shown["troubled"]] == ["down", "silent", "at risk", "at risk"]
    assert {"Link down", "Link failed", "Changed by people", "Maintenance or silence"} <= set(
        shown["axis"].rows
    )
    assert "otto: site update lyon" in page_of(session_client("viewer"))


def test_one_button_takes_all_alarms_of_a_cause() -> None:
    night_make(sites_make())
    client = session_client("operator", name="otto")
    problem = overview_get()["problems"][0]
    page = page_of(client)
    assert f'data-body="{escape(problem.take)}">Take<' in page
    assert ">Take over from olga<" in page
    told = client.post("/api/v1/alarms/hand-over/", problem.take, content_type="application/json")
    assert [alarm["taken_by"] for alarm in told.json()] == ["otto"] * 4
    taken = overview_get()["problems"][0]
    assert f'data-body="{escape(taken.release)}">Give back<' in page_of(client)
    assert ">Take over from otto<" in page_of(session_client("operator", name="olga"))
    client.post("/api/v1/alarms/hand-over/", taken.release, content_type="application/json")
    assert overview_get()["problems"][0].take == problem.take
    wrong = client.post(
        "/api/v1/alarms/hand-over/", {"alarms": [], "verb": "eat"}, content_type="application/json"
    )
    assert [error["field"] for error in wrong.json()["errors"]] == ["alarms", "verb"]


def test_a_portal_that_hears_nobody_suspects_itself() -> None:
    sites_make()
    Device.objects.update(status="offline")
    assert "the portal's own connection" in overview_get()["verdict"].sentence


def test_alarms_of_devices_are_felt_at_their_site() -> None:
    site = sites_make(2)[0]
    Alarm.objects.create(
        kind="wan.link_down", key="x:1", subject="dsl", words="w", device_id=site.devices.get().pk,
        began_at=timezone.now(), opened_at=timezone.now(),
    )  # fmt: skip
    assert overview_get()["troubled"][0].site == site


def queries_and_calls(client: Client) -> tuple[int, int]:
    """Return the cost of the page in units that do not depend on the machine."""
    with CaptureQueriesContext(connection) as asked, cProfile.Profile() as profile:
        page_of(client)
    return len(asked), sum(entry.callcount for entry in profile.getstats())


def test_two_hundred_sites_take_as_few_queries_as_two() -> None:
    client = session_client("operator")
    sites = sites_make(2)
    night_make(sites, troubled=1)
    few, _ = queries_and_calls(client)
    Alarm.objects.all().delete()
    Device.objects.all().delete()
    Site.objects.all().delete()
    night_make(sites_make(200), troubled=150)
    many, calls = queries_and_calls(client)
    assert many == few
    assert calls < CALLS_MAX
