"""The deprecated MPTCP routes and fields that clients of earlier releases use."""

from typing import Any

import pytest
from django.contrib.auth.models import AnonymousUser
from django.test import Client

from apps.mptcp.models import AssociationDomain, Connection, Subflow
from apps.mptcp.selectors import mptcp_snapshot
from apps.mptcp.services.alarms import loss_report
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.services import alarm_report, alarms_clear_where
from nfvportal.portal.inventory.models import Site
from tests.support.alarms import alarm_make
from tests.support.mptcp_rows import connections_make, gateway_make
from tests.support.mptcp_scene import whole
from tests.support.people import token_client

pytestmark = pytest.mark.django_db
API = "/api/v1/mptcp"
TIMES = {"first_s": 1.0, "last_s": 2.0}


@pytest.fixture
def client(db: None) -> Client:
    return token_client("operator", can_write=True, name="ann")


@pytest.fixture
def domain(db: None) -> AssociationDomain:
    return AssociationDomain.objects.create(site=Site.objects.create(name="harbour"))


def connection_make(domain: AssociationDomain, number: int, *, is_attacked: bool = True) -> Connection:
    row = Connection.objects.create(
        domain=domain, engine_id=number, confidence=1.0, is_blockable=True, **TIMES
    )
    ends = {"a": "10.0.0.1", "a_port": number, "b": "10.0.0.2", "b_port": 443}
    Subflow.objects.create(connection=row, engine_id=number, state="active", **ends, **TIMES)
    if is_attacked:
        alarm_report(
            kind="mptcp.key_change", key=f"connection:{row.pk}", subject="connection", words="wrong key",
            data={"connection": row.pk}, site_id=domain.site_id,
        )  # fmt: skip
    return row


def test_shared_alarms_appear_in_the_old_shape(client: Client, domain: AssociationDomain) -> None:
    row = connection_make(domain, 1)
    loss_report(domain=domain)  # a cause that has not lasted long enough to be an alarm
    other = alarm_make()
    shared = Alarm.objects.get(kind="mptcp.key_change")
    expected = {
        "id": shared.pk, "kind": "key_change", "words": "wrong key", "connection": row.pk, "domain": "harbour",
        "at_s": shared.opened_at.timestamp(), "acknowledged_at_s": None, "acknowledged_by": "",
    }  # fmt: skip
    assert client.get(f"{API}/alarms/").json()["results"] == [expected]
    assert client.get(f"{API}/alarms/{shared.pk}/").json() == expected
    assert client.get(f"{API}/connections/{row.pk}/").json()["alarms"] == [expected]
    assert mptcp_snapshot(AnonymousUser(), "mptcp")["alarms"] == [expected]
    assert client.get(f"{API}/alarms/{other.pk}/").status_code == 404
    assert client.post(f"{API}/alarms/{other.pk}/acknowledge/").status_code == 404


def test_first_acknowledgement_counts_and_takes_the_shared_alarm(
    client: Client, domain: AssociationDomain
) -> None:
    row = connection_make(domain, 1)
    path = f"{API}/alarms/{Alarm.objects.get().pk}/acknowledge/"
    first = client.post(path).json()
    assert (first["acknowledged_by"], first["domain"]) == ("ann", "harbour")
    assert token_client("operator", can_write=True, name="bob").post(path).json() == first
    shared = client.get(f"/api/v1/alarms/{first['id']}/").json()
    assert (shared["taken_by"], shared["taken_at_s"]) == ("ann", first["acknowledged_at_s"])
    assert client.get(f"{API}/connections/{row.pk}/").json()["alarm_count"] == 0


def test_alarm_that_closed_automatically_needs_no_acknowledgement(
    client: Client, domain: AssociationDomain
) -> None:
    row = connection_make(domain, 1)
    alarms_clear_where(kind="mptcp.key_change")
    seen = client.get(f"{API}/connections/{row.pk}/").json()
    (alarm,) = seen["alarms"]
    assert (seen["alarm_count"], alarm["acknowledged_by"]) == (0, "")
    assert alarm["acknowledged_at_s"] == Alarm.objects.get().closed_at.timestamp()


def test_lists_and_lookup_count_alarms_in_few_queries(
    client: Client, domain: AssociationDomain, django_assert_max_num_queries: Any
) -> None:
    counts = {connection_make(domain, port, is_attacked=port % 2 == 1).pk: port % 2 for port in range(1, 21)}
    with django_assert_max_num_queries(6):
        rows = client.get(f"{API}/connections/").json()["results"]
    assert {row["id"]: row["alarm_count"] for row in rows} == counts
    with django_assert_max_num_queries(6):
        assert len(client.get(f"{API}/alarms/").json()["results"]) == 10
    found = client.get(f"{API}/lookup/?src=10.0.0.1&src_port=3&dst=10.0.0.2&dst_port=443").json()
    assert found["connection"]["alarm_count"] == 1


def test_old_names_give_the_same_data_as_the_new_ones(client: Client) -> None:
    gateway_make()
    (row,) = connections_make(whole(1))
    body = {"connection": row.pk, "reason": "exfiltration"}
    rule = client.post(f"{API}/verdicts/", body, content_type="application/json").json()
    detail = client.get(f"{API}/connections/{row.pk}/").json()
    assert detail["verdicts"] == detail["block_rules"] == [rule]
    assert "MP_JOIN" in detail["evidence"][0]["words"]
    assert detail["evidence"][0]["words"] == detail["evidence"][0]["message"]
    picture, chart = (
        client.get(f"{API}/connections/{row.pk}/{name}/").json() for name in ("picture", "chart")
    )
    assert picture["data"] == chart["data"] != []
    client.post(f"{API}/verdicts/{rule['id']}/undo/", {}, content_type="application/json")
    assert client.get(f"{API}/block-rules/{rule['id']}/").json()["is_open"] is False
