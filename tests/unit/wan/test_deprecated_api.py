"""Clients of release a82d4e8 acknowledge failovers."""

import pytest
from django.utils import timezone

from apps.wan.models import WanLink
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.audit.models import AuditEntry
from tests.support.alarms import alarm_make
from tests.support.demo import failover_make
from tests.support.people import token_client

pytestmark = pytest.mark.usefixtures("pair")
API = "/api/v1/wan/failovers"


def link_alarm(name: str) -> Alarm:
    link = WanLink.objects.get(link__name=name)
    return alarm_make(f"site_pair:{link.pair_id}/{link.pk}", subject=name)


def test_first_acknowledgement_counts_and_is_audited() -> None:
    ann, bob = (token_client("operator", can_write=True, name=name) for name in ("ann", "bob"))
    path = f"{API}/{failover_make().pk}/"
    before = ann.get(path).json()
    assert (before["acknowledged_at_s"], before["acknowledged_by"]) == (None, "")
    first = ann.post(f"{path}acknowledge/").json()
    assert first["acknowledged_by"] == "ann"
    assert first["acknowledged_at_s"] >= first["detected_at_s"]
    assert bob.post(f"{path}acknowledge/").json() == first
    assert bob.get(f"{API}/").json()["results"] == [first]
    assert AuditEntry.objects.filter(action="wan.failover_acknowledge").count() == 1


def test_only_the_current_failover_acknowledges_the_alarm_of_its_link() -> None:
    client = token_client("operator", can_write=True, name="ann")
    past, current = failover_make(restored_at=timezone.now()), failover_make()
    link_alarm("fiber")
    link_alarm("dsl")
    client.post(f"{API}/{past.pk}/acknowledge/")
    assert dict(Alarm.objects.values_list("subject", "taken_by")) == {"fiber": "", "dsl": ""}
    client.post(f"{API}/{current.pk}/acknowledge/")
    assert dict(Alarm.objects.values_list("subject", "taken_by")) == {"fiber": "ann", "dsl": ""}
