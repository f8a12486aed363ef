"""What clients of release a82d4e8 read of chains: alarms, target state, export formats, placements."""

from typing import Any

import pytest
from django.contrib.auth.models import AnonymousUser
from django.test import Client
from django.utils import timezone

from apps.chains.api.placement_serializers import PlacementSerializer
from apps.chains.models import Chain
from apps.chains.selectors import chain_snapshot
from apps.chains.services.placements import PlacementAsk, placement_make
from apps.chains.tasks import ingest_classifier_samples
from nfvportal.portal.alarms.services import alarm_clear, alarm_report
from tests.support.alarms import alarm_make
from tests.support.chains import chain_make, classifier_columns, deployed, runnable
from tests.support.people import token_client

pytestmark = [pytest.mark.django_db, pytest.mark.usefixtures("catalogue")]
API = "/api/v1/chains"


@pytest.fixture
def client(db: None) -> Client:
    return token_client("viewer")


def write_report(chain: Chain) -> str:
    key = f"chain:{chain.pk}/ids:ttl"
    alarm_report(
        kind="chains.undeclared_write",
        key=key,
        subject=chain.name,
        words="ids changed ttl",
        data={"nf": "ids"},
    )
    return key


def test_shared_alarms_appear_in_the_old_shape(client: Client) -> None:
    web, mail = chain_make("web"), chain_make("mail")
    key = write_report(web)
    alarm_make(f"chain:{mail.pk}", "chains.slo_missed", subject="mail")
    other = alarm_make()
    (shared,) = client.get("/api/v1/alarms/?kind=chains.undeclared_write").json()["results"]
    expected = {
        "id": shared["id"], "chain": "web", "kind": "undeclared_write", "key": "ids:ttl",
        "message": "ids changed ttl", "data": {"nf": "ids"}, "raised_at_s": shared["opened_at_s"],
        "cleared_at_s": None,
    }  # fmt: skip
    assert client.get(f"{API}/alarms/?chain=web").json()["results"] == [expected]
    assert chain_snapshot(AnonymousUser(), "chain:web")["alarms"] == [expected]
    first = client.get(f"{API}/alarms/?page_size=1").json()
    assert [(row["kind"], row["key"]) for row in first["results"]] == [("slo", "")]
    assert client.get(first["next"]).json() == {"next": None, "results": [expected]}
    assert client.get(f"{API}/alarms/{other.pk}/").status_code == 404

    alarm_clear(kind="chains.undeclared_write", key=key)
    assert client.get(f"{API}/alarms/{shared['id']}/").json()["cleared_at_s"] >= shared["opened_at_s"]


@pytest.mark.slow
@pytest.mark.usefixtures("fabric")
def test_list_has_target_state_and_open_alarms(client: Client, django_assert_max_num_queries: Any) -> None:
    chain_make("free")
    chain_make("idle", slo_p99_ms=2)
    slow = chain_make("slow", slo_p99_ms=2)
    alarm_make(f"chain:{slow.pk}", "chains.slo_missed")
    write_report(slow)
    fast = runnable("fast", slo_p99_ms=50)
    ingest_classifier_samples("dc-classifier", classifier_columns(deployed(fast), timezone.now().timestamp()))
    alarm_make(f"chain:{fast.pk}", "chains.slo_missed", closed_at=timezone.now())
    with django_assert_max_num_queries(10):
        rows = client.get(f"{API}/chains/").json()["results"]
    assert {row["name"]: (row["slo_state"], row["alarm_count"]) for row in rows} == {
        "free": ("none", 0), "idle": ("unknown", 0), "slow": ("missed", 2), "fast": ("met", 0),
    }  # fmt: skip


@pytest.mark.parametrize(
    ("format_", "file_name", "content_type", "text"),
    [
        ("yaml", "web.yml", "application/yaml", "name: web"),
        ("tosca", "web.tosca.yml", "application/yaml", "tosca.groups.nfv.VNFFG"),
        ("networking-sfc", "web.sh", "text/x-shellscript", "openstack sfc port chain create"),
    ],
)
def test_export_formats(client: Client, format_: str, file_name: str, content_type: str, text: str) -> None:
    chain_make("web", nfs=[{"name": "vpn", "type": "vpn", "params": {"key": "a secret of 16 letters"}}])
    answer = client.get(f"{API}/chains/web/export/?format={format_}")
    assert answer.headers["Content-Disposition"] == f'attachment; filename="{file_name}"'
    assert answer.headers["Content-Type"] == f"{content_type}; charset=utf-8"
    assert text in answer.content.decode()
    assert "a secret" not in answer.content.decode()


def test_unknown_export_format_is_rejected(client: Client) -> None:
    chain_make("web")
    answer = client.get(f"{API}/chains/web/export/?format=xml")
    assert (answer.status_code, answer.json()["errors"][0]["field"]) == (400, "format")


@pytest.mark.usefixtures("fabric")
def test_placement_has_the_fields_that_its_schema_describes(client: Client) -> None:
    chain_make("small", ("monitor",), rate_pps=10)
    chain_make("impossible", ("monitor",), slo_p99_ms=0.001)
    placement = client.get(f"{API}/placements/{placement_make(ask=PlacementAsk()).pk}/").json()
    described = PlacementSerializer().fields
    for name in ("terms", "bounds", "gaps", "refused", "chains", "instances", "servers"):
        field = described[name]
        fields, value = (
            (field.child.fields, placement[name][0])
            if hasattr(field, "child")
            else (field.fields, placement[name])
        )
        assert value.keys() == fields.keys(), name
        field.run_validation(placement[name])
