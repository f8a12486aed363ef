"""From an entered cluster to the sentence on its page, with a real etcd."""

from datetime import timedelta

import pytest
from django.test import Client
from django.utils import timezone

from apps.cluster.mapping import access_of
from apps.cluster.models import Cluster, ClusterMember
from apps.cluster.selectors import cluster_line, cluster_list
from apps.cluster.services.readings import _leader_note, clusters_read
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.audit.models import AuditEntry
from tests.support.etcd import Authority, etcd_run, free_port
from tests.support.people import session_client
from tests.support.waiting import wait_until

pytestmark = pytest.mark.django_db
URL = "/api/v1/cluster/clusters/"


def _post(client: Client, **fields: object) -> object:
    return client.post(URL, fields, content_type="application/json")


@pytest.mark.slow
def test_a_cluster_loses_a_member_then_its_leader_then_answers_no_more() -> None:
    client = session_client("admin")
    assert "No clusters yet" in client.get("/cluster/").content.decode()
    with etcd_run("a", "b", "c") as members:
        _post(client, name="control", endpoints=[members[0].url])
        _post(client, name="gone", endpoints=[f"http://127.0.0.1:{free_port()}"])
        clusters_read()
        row = Cluster.objects.get(name="control")
        since, term = row.leader_since, row.leader_term
        assert row.members.count() == 3
        assert cluster_line(cluster_list().get(pk=row.pk)).state == "up"
        assert f"Leader {row.leader} since" in client.get(f"/cluster/{row.pk}/").content.decode()
        assert "connection refused" in client.get("/cluster/").content.decode(), "the other cluster"

        members[0].kill()  # the only endpoint that was entered

        def leader_now() -> str:
            clusters_read()
            row.refresh_from_db()
            return row.leader

        def have_agreed() -> bool:
            """During an election, one member may know the new leader before the other does."""
            leader = leader_now()
            reported = row.members.filter(problem="").values_list("leader", "term")
            return leader in ("b", "c") and list(reported) == [(leader, row.leader_term)] * 2

        wait_until(have_agreed, "both others follow the same leader", every_s=0.2)
        assert (row.leader_since == since) == (row.leader_term == term)
        assert "connection refused" in row.members.get(name="a").problem
        assert _lasting(row) == {"cluster.member_silent"}

        members[1].kill()
        wait_until(lambda: not leader_now(), "nobody leads", every_s=0.2)
        assert _lasting(row) == {"cluster.member_silent", "cluster.no_leader"}
        assert client.get(f"{URL}{row.pk}/state/").json()["state"] == "down"
    clusters_read()
    assert _lasting(row) == {"cluster.silent"}
    state = client.get(f"{URL}{row.pk}/state/").json()
    assert (state["state"], state["summary"][:19]) == ("unknown", "No member responds.")


@pytest.mark.slow
def test_a_cluster_of_two_stops_when_either_fails() -> None:
    client = session_client("admin")
    with etcd_run("東京", "b") as members:
        _post(client, name="two", endpoints=[members[0].url])
        clusters_read()
        row = Cluster.objects.get()
        assert "two members and stops when either fails" in cluster_line(cluster_list().get()).sentence
        assert "東京" in client.get("/cluster/").content.decode()
        members[1].kill()

        def state() -> dict[str, str]:
            clusters_read()
            told: dict[str, str] = client.get(f"{URL}{row.pk}/state/").json()
            return told

        wait_until(lambda: state()["state"] == "down", "nobody leads", every_s=0.2)
        assert "Client requests to 東京 fail" in state()["summary"]
        assert "no response from b. Check that it is running." in state()["summary"]


@pytest.mark.slow
def test_a_full_database_refuses_clients_while_somebody_leads() -> None:
    client = session_client("admin")
    with etcd_run("a") as (member,):
        _post(client, name="full", endpoints=[member.url], tries_writes=True)
        clusters_read()
        row = Cluster.objects.get()
        assert (row.leader, row.members.get().refuses) == ("a", "")
        before = row.members.get().log_index or 0
        for _ in range(9):
            clusters_read()
        assert (row.members.get().log_index or 0) >= before + 9, "each reading tries a write"
        # As a member does by itself when its quota is used up.
        own = str(int(row.members.get().member_id, 16))
        member.post("/v3/maintenance/alarm", {"action": "ACTIVATE", "memberID": own, "alarm": "NOSPACE"})
        clusters_read()
        assert _lasting(row) == {"cluster.writes_failing"}
        line = cluster_line(cluster_list().get())
        assert (line.state, line.findings[0].kind) == ("down", "writes refused")
        assert (line.label, list(line.failing)) == ("down", ["a"])
        assert line.sentence == (
            "Writes to a fail: the database is full. Compact and defragment it, then run etcdctl alarm disarm."
        )
    answer = client.post(
        URL,
        {"name": "o", "kind": "ovsdb", "endpoints": ["tcp:a:1"], "tries_writes": True},
        content_type="application/json",
    )
    assert answer.json()["errors"][0]["field"] == "tries_writes"


def _lasting(row: Cluster) -> set[str]:
    return set(
        Alarm.objects.filter(key__startswith=f"cluster:{row.pk}", lasts=True).values_list("kind", flat=True)
    )


def test_secrets_go_in_and_never_come_out() -> None:
    certificate, key = Authority().issue()
    client = session_client("admin", is_staff=True, is_superuser=True)
    fields = {
        "name": "c",
        "kind": "etcd",
        "endpoints": "https://[::1]:2379/, https://e:2379",
        "client_certificate": certificate,
    }
    refused = client.post("/config/objects/cluster.clusters/add/", fields)
    assert "PEM format, match" in refused.content.decode()
    secrets = {"client_key": key, "user": "root", "password": " s3cret "}
    assert client.post("/config/objects/cluster.clusters/add/", fields | secrets).status_code == 302
    row = Cluster.objects.get()
    assert row.endpoints == ["https://[::1]:2379", "https://e:2379"]
    assert client.post(f"/cluster/{row.pk}/edit/", fields | {"user": "root"}).status_code == 302
    row.refresh_from_db()
    assert access_of(row).password == " s3cret ", "an empty one stays"
    told = client.get(f"{URL}{row.pk}/").content.decode() + str(AuditEntry.objects.values())
    told += client.get(f"/cluster/{row.pk}/edit/").content.decode() + row.secrets_sealed
    assert "s3cret" not in told
    assert key.splitlines()[1] not in told
    assert client.post(f"/cluster/{row.pk}/edit/", fields | {"user": ""}).status_code == 302
    row.refresh_from_db()
    assert access_of(row).password == "", "it goes with its user"


@pytest.mark.parametrize(
    "endpoints", [[], ["etcd:2379"], ["http://a:99999"], ["http://u@a:1"], ["http://a/x"], [1]]
)
def test_wrong_endpoints_are_refused(endpoints: list[object]) -> None:
    answer = session_client("admin").post(
        URL, {"name": "c", "endpoints": endpoints}, content_type="application/json"
    )
    assert answer.status_code == 400
    assert "endpoints" in answer.content.decode()


def test_removed_cluster_takes_members_along() -> None:
    row = Cluster.objects.create(name="c", endpoints=["http://127.0.0.1:9"])
    ClusterMember.objects.create(cluster=row, member_id="1", name="a")
    assert session_client("admin").delete(f"{URL}{row.pk}/", headers={"If-Match": "*"}).status_code == 204
    assert not ClusterMember.objects.exists()


def test_a_leader_leads_since_it_was_first_seen_in_its_term(db):
    row, start = Cluster.objects.create(name="c", endpoints=["http://127.0.0.1:9"]), timezone.now()

    def since_after(minutes, leader, term):
        _leader_note(
            row, [ClusterMember(name="a", leader=leader, term=term)], start + timedelta(minutes=minutes)
        )
        return round((row.leader_since - start).total_seconds() / 60)

    readings = [("a", 4), ("", None), ("a", 4), ("a", 5)]
    assert [since_after(at, *each) for at, each in enumerate(readings)] == [0, 1, 0, 3]
