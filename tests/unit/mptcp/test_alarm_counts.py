"""The count of a connection's alarms."""

from typing import Any

import pytest
from django.test import Client

from apps.mptcp.models import AssociationDomain, Connection, Subflow
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.services import alarm_report
from nfvportal.portal.inventory.models import Site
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


def test_lists_and_lookup_count_alarms_in_few_queries(
    client: Client, domain: AssociationDomain, django_assert_max_num_queries: Any
) -> None:
    counts = {connection_make(domain, port, is_attacked=port % 2 == 1).pk: port % 2 for port in range(1, 21)}
    with django_assert_max_num_queries(6):
        rows = client.get(f"{API}/connections/").json()["results"]
    assert {row["id"]: row["alarm_count"] for row in rows} == counts
    found = client.get(f"{API}/lookup/?src=10.0.0.1&src_port=3&dst=10.0.0.2&dst_port=443").json()
    assert found["connection"]["alarm_count"] == 1


def test_an_acknowledged_alarm_does_not_count(client, domain):
    row = connection_make(domain, 1)
    client.post(f"/api/v1/alarms/{Alarm.objects.get().pk}/acknowledge/", {}, content_type="application/json")
    assert client.get(f"{API}/connections/{row.pk}/").json()["alarm_count"] == 0
