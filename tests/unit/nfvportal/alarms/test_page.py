"""The list on the alarms page."""

from datetime import timedelta

import pytest
from django.contrib.auth.models import User
from django.test import Client
from django.utils import timezone

from nfvportal.portal.accounts.models import SiteLimit
from nfvportal.portal.alarms.models import Incident
from nfvportal.portal.inventory.models import Site
from tests.support.alarms import alarm_make
from tests.support.people import session_client

pytestmark = pytest.mark.django_db


def keys(client: Client, query: str) -> list[str]:
    return [alarm.key for alarm in client.get(f"/alarms/?{query}").context["listing"].page]


def test_alarms_are_filtered_sorted_and_restricted_to_the_users_sites() -> None:
    now, site = timezone.now(), Site.objects.create(name="ulm")
    alarm_make("link:1", opened_at=now - timedelta(seconds=125), closed_at=now, site_id=site.pk)
    alarm_make("link:2", opened_at=now - timedelta(seconds=9), closed_at=now, taken_by="ann")
    alarm_make("link:3", kind="wan.site_cut_off", opened_at=now)
    client = session_client("operator", name="otto")
    assert keys(client, "") == ["link:3", "link:2", "link:1"]
    assert keys(client, "state=open") == keys(client, "severity=critical") == ["link:3"]
    assert keys(client, "state=closed&sort=-duration") == ["link:1", "link:2"]
    assert keys(client, "find=ann") == ["link:2"]
    page = client.get("/alarms/").content.decode()
    assert "2 min 05 s" in page
    assert page.count("/acknowledge/") == 2, "under Open, and in the list"
    assert "/acknowledge/" not in session_client("viewer").get("/alarms/").content.decode()
    SiteLimit.objects.create(user=User.objects.get(username="otto"), site=site)
    assert keys(client, "") == ["link:1"]


def test_the_alarms_of_an_incident_are_one_entry_with_one_button():
    site = Site.objects.create(name="ulm")
    incident = Incident.objects.create(opened_at=timezone.now(), active_at=timezone.now())
    for number in (1, 2):
        alarm_make(f"link:{number}", site_id=site.pk, incident=incident)
    client = session_client("operator")
    assert [each.count for each in client.get("/alarms/").context["problems"]] == [2]
    assert [each.count for each in client.get(site.get_absolute_url()).context["problems"]] == [2]
    SiteLimit.objects.create(user=User.objects.get(), site=site)
    assert [each.count for each in client.get("/alarms/").context["problems"]] == [1, 1]


def test_a_sites_header_names_the_link_that_is_still_down():
    site = Site.objects.create(name="ulm")
    alarm_make("link:1", site_id=site.pk, words="fiber is down.")
    alarm_make("link:2", site_id=site.pk, words="dsl was down.", lasts=False)
    client = session_client("viewer")
    assert client.get(site.get_absolute_url()).context["status"].detail == "fiber is down."
    assert client.get("/").context["sites"][0].detail == "fiber is down."
