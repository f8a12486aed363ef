"""Repairs of real etcd clusters; the truth is measured by writing to every member."""

from typing import Any

import pytest

from apps.cluster.engine.repairs import RepairKind
from apps.cluster.selectors import ClusterLine
from apps.cluster.services import verification
from nfvportal.datapath.linux.commands import find_program
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.events.models import Event
from tests.bed.faults import dropped
from tests.bed.members import address_of, cut_between, etcd_post
from tests.bed.network import HERE, on
from tests.device.cluster.monitoring import monitored
from tests.support.examples import repetitions
from tests.support.people import session_client
from tests.support.waiting import PATIENCE_S

pytestmark = pytest.mark.django_db


@pytest.fixture(autouse=True)
def _repairs_have_time(monkeypatch):
    monkeypatch.setattr(verification, "TIMEOUT_MIN_S", PATIENCE_S)


def offered(line: ClusterLine) -> list[RepairKind]:
    return [one.kind for one in line.repairs]


def repair(bed, kind: RepairKind = RepairKind.RELAY) -> dict[str, Any]:
    """Request a repair once it is offered, and return its result."""
    client = session_client("operator", name=f"operator-{len(bed.seen)}")
    url = f"/api/v1/cluster/clusters/{bed.cluster.pk}/"
    line = bed.until(lambda line: kind in offered(line), "the repair is offered")
    path, body = (
        ("relays/", {}) if kind is RepairKind.RELAY else ("leader/", {"leader": line.repairs[0].leader})
    )
    response = client.post(url + path, body, content_type="application/json")
    assert response.status_code == 200, response.json()
    assert response.json()["last_repair"]["outcome"] == "verifying"
    bed.specs_send()
    bed.until(lambda line: line.last_repair.outcome != "verifying", "the repair has a result")
    bed.specs_send()
    return client.get(f"{url}state/").json()["last_repair"]


def test_a_relay_names_each_obstacle_restores_writes_with_authentication_and_is_named_when_it_breaks():
    with monitored(3) as bed:
        bed.register()
        leader, follower, hub = bed.roles()
        with cut_between(leader, follower):
            with dropped(hub, "ip", "forward", ""):
                result = repair(bed)
            assert result["outcome"] == "failed"
            assert result["message"].startswith(f"Forwarding is blocked on {hub}:")
            assert bed.cluster.relays == []

            with dropped(follower, "ip", "input", "udp dport 4799"):
                assert repair(bed)["message"].startswith(f"UDP 4799 is blocked from {hub} to {follower}:")
                assert "UDP 4799 is blocked" in session_client("viewer").get("/cluster/").content.decode()
                bed.until_writable(failing=[follower])

            etcd_post(leader, "/v3/auth/user/add", {"name": "root", "password": "secret"})
            etcd_post(leader, "/v3/auth/user/grant", {"user": "root", "role": "root"})
            etcd_post(leader, "/v3/auth/enable", {})
            assert repair(bed)["message"].startswith("Writes to m1, m2 and m3 were confirmed")
            options = f"--endpoints {bed.url(follower)} --user root:secret --command-timeout {PATIENCE_S}s"
            on(follower, f"{find_program('etcdctl')} {options} auth disable")
            bed.until_writable(size_bytes=100_000)
        events = Event.objects.filter(type__startswith="cluster.repair").order_by("at")
        assert [one.type for one in events] == [*["cluster.repair_failed"] * 2, "cluster.repair_verified"]

        with dropped(HERE, "inet", "forward", "udp dport 4799"):
            line = bed.until(
                lambda line: line.state == "down" and "UDP 4799" in line.sentence, "the relay is named"
            )
            assert line.repairs[-1].says.startswith("Fix the relay")
            bed.until_writable(failing=[follower])
            session_client("operator").delete(f"/api/v1/cluster/clusters/{bed.cluster.pk}/relays/")
            bed.specs_send()
            bed.until_writable()
        assert all(RepairKind.PROTECT not in offered(line) for line in bed.seen), "there are no switches"


@pytest.mark.long
def test_the_next_relay_avoids_the_member_that_did_not_forward() -> None:
    with monitored(5) as bed:
        bed.register()
        leader, follower, first, second, _ = bed.roles()
        with cut_between(leader, follower), dropped(first, "ip", "forward", ""):
            assert [repair(bed)["outcome"] for _ in range(2)] == ["failed", "verified"]
            assert [row[2] for row in bed.cluster.relays] == [second]
            bed.until_writable()


@pytest.mark.parametrize(
    ("kind", "match"),
    [
        (RepairKind.RELAY, "ip length > 1200"),
        (RepairKind.MOVE_LEADER, "tcp dport 2380"),
        *repetitions(
            [], long=[(RepairKind.RELAY, "tcp dport 2380"), (RepairKind.MOVE_LEADER, "ip length > 1200")]
        ),
    ],
)
@pytest.mark.long
def test_repairs_bypass_a_filter(kind: RepairKind, match: str) -> None:
    with monitored(3) as bed:
        bed.register()
        leader, follower, hub = bed.roles()
        alarms = Alarm.objects.filter(kind="cluster.link_relayed", lasts=True)
        with cut_between(leader, follower, match):
            bed.until(lambda _: bed.writable(size_bytes=20_000) == {leader, hub}, "the follower fails")
            result = repair(bed, kind)
            assert result["outcome"] == "verified", result
            bed.until_writable(size_bytes=20_000)
            if kind is RepairKind.RELAY:
                bed.until(
                    lambda line: line.state == "degraded" and alarms.exists(), "the relay has its alarm"
                )
                assert f"through {hub}. The direct path is not probed" in alarms.get().words
        if kind is RepairKind.RELAY:
            session_client("operator").delete(f"/api/v1/cluster/clusters/{bed.cluster.pk}/relays/")
            bed.until(lambda _: not alarms.exists(), "the alarm ends with the relay")


def test_a_relay_does_not_bypass_the_firewall_of_a_member(monkeypatch):
    monkeypatch.setattr(verification, "TIMEOUT_MIN_S", 5.0)
    monkeypatch.setattr(verification, "TIMEOUT_ELECTIONS", 0)
    with monitored(3) as bed:
        bed.register()
        leader, follower, _ = bed.roles()
        with (
            dropped(leader, "ip", "input", f"ip saddr {address_of(follower)} tcp dport 2380"),
            dropped(follower, "ip", "input", f"ip saddr {address_of(leader)} tcp dport 2380"),
        ):
            bed.until(lambda line: line.state == "down" and "TCP port 2380" in line.sentence, "it is named")
            result = repair(bed)
            assert result["outcome"] == "failed"
            assert "TCP port 2380" in result["message"]
            bed.until_writable(failing=[follower])
