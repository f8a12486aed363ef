"""Repairs of real etcd clusters; the truth is measured by writing to every member."""

from typing import Any

import pytest

from apps.cluster.engine.repairs import RepairKind
from apps.cluster.selectors import ClusterLine
from nfvportal.datapath.linux.commands import find_program
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.events.models import Event
from tests.device.cluster.etcd_bed import Bed, etcd_bed
from tests.support.examples import repetitions
from tests.support.people import session_client

pytestmark = pytest.mark.django_db
NO_FORWARDING = (
    "add table ip host; add chain ip host forward { type filter hook forward priority 0; policy drop; }"
)


def offered(line: ClusterLine) -> list[RepairKind]:
    return [one.kind for one in line.repairs]


def repair(bed: Bed, kind: RepairKind = RepairKind.RELAY) -> dict[str, Any]:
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


def test_a_relay_names_each_obstacle_and_then_restores_writes() -> None:
    with etcd_bed(3) as bed:
        bed.register()
        leader, follower, hub = bed.roles()
        bed.drop(leader, follower)
        bed.run(hub, "nft", NO_FORWARDING)
        result = repair(bed)
        assert result["outcome"] == "failed"
        assert result["message"].startswith(f"Forwarding is blocked on {hub}:")
        assert bed.cluster.relays == []

        bed.run(hub, "nft", "delete table ip host")
        firewall = "add table ip host; add chain ip host in { type filter hook input priority 0; }"
        bed.run(follower, "nft", f"{firewall}; add rule ip host in udp dport 4799 drop")
        assert repair(bed)["message"].startswith(f"UDP 4799 is blocked from {hub} to {follower}:")
        assert "UDP 4799 is blocked" in session_client("viewer").get("/cluster/").content.decode()
        assert bed.writable() == {leader, hub}

        bed.run(follower, "nft", "delete table ip host")
        assert repair(bed)["message"].startswith("Writes to m1, m2 and m3 were confirmed")
        assert bed.writable(size_bytes=100_000, timeout_s=10) == {*bed.hosts}
        assert all(RepairKind.PROTECT not in offered(line) for line in bed.seen), "there are no switches"
    events = Event.objects.filter(type__startswith="cluster.repair").order_by("at")
    assert [one.type for one in events] == [*["cluster.repair_failed"] * 2, "cluster.repair_verified"]


def test_a_relay_is_verified_with_authentication_and_named_when_it_breaks() -> None:
    with etcd_bed(3) as bed:
        bed.register()
        leader, follower, hub = bed.roles()
        login = {"name": "root", "password": "secret"}
        bed.post(leader, "/v3/auth/user/add", login)
        bed.post(leader, "/v3/auth/user/grant", {"user": "root", "role": "root"})
        bed.post(leader, "/v3/auth/enable", {})
        bed.drop(leader, follower)
        assert repair(bed)["message"].startswith("Writes to m1, m2 and m3 were confirmed")
        options = ("--endpoints", bed.url(follower), "--user", "root:secret")
        bed.run(follower, str(find_program("etcdctl")), *options, "auth", "disable")

        bed.heal()
        bed.rule("udp dport 4799 drop")
        line = bed.until(
            lambda line: line.state == "down" and "UDP 4799" in line.sentence, "the relay is named"
        )
        assert line.repairs[-1].says.startswith("Fix the relay")
        assert bed.writable() == {leader, hub}
        session_client("operator").delete(f"/api/v1/cluster/clusters/{bed.cluster.pk}/relays/")
        bed.specs_send()
        bed.until_writable()


@pytest.mark.long
def test_the_next_relay_avoids_the_member_that_did_not_forward() -> None:
    with etcd_bed(5) as bed:
        bed.register()
        leader, follower, first, second, _ = bed.roles()
        bed.drop(leader, follower)
        bed.run(first, "nft", NO_FORWARDING)
        assert [repair(bed)["outcome"] for _ in range(2)] == ["failed", "verified"]
        assert [row[2] for row in bed.cluster.relays] == [second]
        assert bed.writable() == {*bed.hosts}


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
    with etcd_bed(3) as bed:
        bed.register()
        leader, follower, hub = bed.roles()
        bed.drop(leader, follower, match)
        bed.until(lambda _: bed.writable(size_bytes=20_000) == {leader, hub}, "the follower fails")
        result = repair(bed, kind)
        assert result["outcome"] == "verified", result
        assert bed.writable(size_bytes=20_000) == {*bed.hosts}
        if kind is RepairKind.RELAY:
            alarms = Alarm.objects.filter(kind="cluster.link_relayed", lasts=True)
            bed.until(lambda line: line.state == "degraded" and alarms.exists(), "the relay has its alarm")
            assert f"through {hub}. The direct path is not probed" in alarms.get().words
            bed.heal()
            session_client("operator").delete(f"/api/v1/cluster/clusters/{bed.cluster.pk}/relays/")
            bed.until(lambda _: not alarms.exists(), "the alarm ends with the relay")


def test_a_relay_does_not_bypass_the_firewall_of_a_member() -> None:
    with etcd_bed(3) as bed:
        bed.register()
        leader, follower, hub = bed.roles()
        for name, peer in ((leader, follower), (follower, leader)):
            chain = (
                f"type filter hook input priority 0; ip saddr {bed.hosts[peer].address} tcp dport 2380 drop;"
            )
            bed.run(name, "nft", f"table ip host {{ chain in {{ {chain} }}; }}")
        result = repair(bed)
        assert result["outcome"] == "failed"
        assert "TCP port 2380" in result["message"]
        assert bed.writable() == {leader, hub}
