"""*Protect* and its undo, from an inventory like the lab's to what each switch shall do."""

import re
from datetime import timedelta
from typing import Any

import pytest
from django.contrib.auth.models import AnonymousUser
from django.utils import timezone

from apps.cluster.agent.drivers.values import Reading
from apps.cluster.agent.switches.spec import parse_switch_spec
from apps.cluster.models import Cluster, ClusterMember
from apps.cluster.services.protections import protection_undo
from apps.cluster.services.readings import reading_store
from apps.cluster.services.repairs import cluster_repair
from nfvportal.portal.audit.models import AuditEntry
from nfvportal.portal.inventory.desired_states import marked_reconcile
from nfvportal.portal.inventory.models import DesiredState, Device, Interface, Link
from nfvportal.portal.inventory.services import entity_save
from tests.support.people import session_client
from tests.unit.cluster.switch_specs import specs

pytestmark = pytest.mark.django_db


@pytest.mark.slow
def test_a_plan_is_previewed_applied_and_taken_back(cluster: Cluster) -> None:
    client, url = session_client("operator"), f"/api/v1/cluster/clusters/{cluster.pk}/protection/"
    plan = client.post(f"{url}plan/", {}, content_type="application/json").json()
    assert plan["is_certified"]
    assert sum(plan["route_counts"].values()) == 300
    assert {tuple(cut["links"]) for cut in plan["cuts_now"]} >= {("sw1-sw2",)}
    assert plan["cuts_then"] == []
    assert specs() == {}
    assert client.get(url).status_code == 204

    state = client.put(url, {"failures": 2}, content_type="application/json").json()
    assert (state["switch_count"], state["ready_count"], state["outdated"]) == (6, 0, "")
    wanted = specs()
    assert wanted.keys() == {f"sw-{number}" for number in range(1, 7)}
    routes = parse_switch_spec(wanted["sw-1"])[0]
    assert routes.members["ctl-2"] == "10.30.2.10"
    assert routes.ports["sw1-sw4"].next_hop == "10.31.14.4"
    client.put(url, {}, content_type="application/json")
    assert specs() == wanted, "the same again changes nothing"

    assert client.delete(url).status_code == 204
    assert set(specs().values()) == {None}
    actions = AuditEntry.objects.filter(actor="session-operator").values_list("action", flat=True)
    assert sorted(actions) == ["cluster.protect", "cluster.protect", "cluster.unprotect"]


@pytest.mark.slow
def test_the_page_previews_applies_tells_of_an_old_plan_and_undoes(cluster: Cluster) -> None:
    client, url = session_client("operator"), f"/cluster/{cluster.pk}/protection/"
    page = client.get(url, {"failures": 1}).content.decode()
    assert "After any single link failure, members stay connected if a physical path remains" in page
    assert re.search(r"Single links: [1-9] with static shortest paths, 0 with the planned routes", page)
    assert client.post(url, {"failures": 2, "extra_ms": ""}).status_code == 302
    assert "installed on 0 of 6 switches" in client.get("/cluster/").content.decode()
    ClusterMember.objects.get(name="ctl-5").delete()
    assert "Plan again" in client.get("/cluster/").content.decode()
    assert client.delete(f"/api/v1/cluster/clusters/{cluster.pk}/protection/").status_code == 204
    assert "Failover depends on the switches" in client.get("/cluster/").content.decode()


@pytest.mark.slow
def test_the_portal_leads_packets_around_a_cut_by_itself_only_where_it_may(cluster: Cluster) -> None:
    for one, other in (("ctl-1", "ctl-2"), ("ctl-2", "ctl-1")):
        ClusterMember.objects.filter(name=one).update(hears={other: False})
    ClusterMember.objects.filter(name="ctl-2").update(leader="")
    client, url = session_client("operator"), f"/api/v1/cluster/clusters/{cluster.pk}/"
    kinds = [repair["action"] for repair in client.get(f"{url}state/").json()["repairs"]]
    assert kinds == ["protect", "restore_links"]
    assert "Preview routes" in client.get("/cluster/").content.decode()
    cluster_repair(cluster_id=cluster.pk)
    assert specs() == {}

    for is_allowed, allowed in (
        (True, ["protect"]),
        (False, []),
        (True, ["protect"]),
    ):
        wish = {"repair": "protect", "is_allowed": is_allowed}
        state = client.post(f"{url}automatic/", wish, content_type="application/json").json()
        assert state["automatic_repairs"] == allowed
    for _ in range(2):
        cluster_repair(cluster_id=cluster.pk)
    assert None not in specs().values()
    assert [repair["action"] for repair in client.get(f"{url}state/").json()["repairs"]] == ["restore_links"]
    entries = AuditEntry.objects.filter(action__startswith="cluster.").order_by("pk")
    assert [*entries.values_list("action", "actor")][1:] == [
        *[("cluster.allow", "session-operator")] * 3,
        ("cluster.protect", ""),
    ]
    wish = {"repair": "mend the paths", "is_allowed": True}
    assert client.post(f"{url}automatic/", wish, content_type="application/json").status_code == 400


def test_a_repair_that_helped_holds_up_no_other(cluster: Cluster) -> None:
    """One that has not shown yet that it helps does: two at once would hide which of them did."""
    Cluster.objects.update(automatic=["lead packets around"])

    def cut(is_cut: bool) -> None:
        for one, other in (("ctl-1", "ctl-2"), ("ctl-2", "ctl-1")):
            cluster.members.filter(name=one).update(hears={other: not is_cut})
        cluster.members.filter(name="ctl-2").update(leader="" if is_cut else "ctl-1")

    def repairs_count() -> int:
        cluster_repair(cluster_id=cluster.pk)
        return AuditEntry.objects.filter(action="cluster.protect").count()

    cut(True)
    assert repairs_count() == 1
    protection_undo(cluster=cluster, actor=AnonymousUser())
    assert repairs_count() == 1, "the first has time to help"
    cut(False)
    assert repairs_count() == 1
    cut(True)
    assert repairs_count() == 2


@pytest.mark.slow
def test_members_relay_between_others_until_that_is_taken_back(cluster: Cluster) -> None:
    cut = {"ctl-1", "ctl-2"}
    for member in cluster.members.all():
        peers = {f"ctl-{number}" for number in range(1, 6)} - {member.name}
        paths = {peer: ["down" if {peer, member.name} == cut else "up", True, 1.0] for peer in peers}
        device, now = Device.objects.get(name=member.name), timezone.now()
        fresh = now + timedelta(minutes=1)  # however slow this machine is
        cluster.reports.create(device=device, url=member.url, told="", paths=paths, at=fresh, changed_at=now)
    cluster.members.filter(name="ctl-2").update(leader="")
    client, url = session_client("operator"), f"/api/v1/cluster/clusters/{cluster.pk}/"
    offered = client.get(f"{url}state/").json()["repairs"][1]
    assert offered["action"] == "relay"
    assert offered["message"].endswith(
        "Expected result: ctl-1 is the leader, and all 5 members are connected."
    )
    assert client.post(f"{url}relays/").json()["relays"] == [["ctl-1", "ctl-2", "ctl-3"]]
    marked_reconcile()
    told = DesiredState.objects.filter(role="cluster.member").values_list("device__name", "spec")
    relays = {name: [*spec["relays"].values()] for name, spec in told}
    assert relays == {name: [{}] for name in relays} | {
        "ctl-1": [{"ctl-2": "ctl-3"}],
        "ctl-2": [{"ctl-1": "ctl-3"}],
    }
    assert "ctl-1 to ctl-2 through ctl-3" in client.get("/cluster/").content.decode()
    assert client.post(f"{url}relays/").status_code == 400, "the same again would not help"

    hub = cluster.reports.get(device__name="ctl-3")
    cluster.reports.exclude(pk=hub.pk).update(paths={"ctl-3": ["down", None, None]})
    for silent_s, over in ((60, {}), (-60, {"ctl-2": "ctl-3"})):
        cluster.reports.filter(pk=hub.pk).update(at=timezone.now() - timedelta(seconds=silent_s))
        reading_store(cluster=cluster, reading=Reading((), {}))
        marked_reconcile()
        assert [*told.get(device__name="ctl-1")[1]["relays"].values()] == [over], silent_s

    assert client.delete(f"{url}relays/").status_code == 204
    marked_reconcile()
    assert all("relays" not in spec for _, spec in told.all())
    actions = AuditEntry.objects.filter(actor="session-operator").values_list("action", flat=True)
    assert sorted(actions) == ["cluster.relay", "cluster.unrelay"]


@pytest.mark.slow
def test_a_deleted_cluster_leaves_nothing_at_switches(cluster: Cluster) -> None:
    client, url = session_client("admin"), f"/api/v1/cluster/clusters/{cluster.pk}/"
    assert client.put(f"{url}protection/", {}, content_type="application/json").status_code == 200
    assert None not in specs().values()
    assert client.delete(url, headers={"If-Match": client.get(url)["ETag"]}).status_code == 204
    assert set(specs().values()) == {None}


def test_only_operators_protect(cluster: Cluster) -> None:
    client, url = session_client("viewer"), f"/api/v1/cluster/clusters/{cluster.pk}/protection/"
    assert client.get(url).status_code == 204
    assert client.put(url, {}, content_type="application/json").status_code == 403
    assert client.get(f"/cluster/{cluster.pk}/protection/").status_code == 403


def without_roles() -> None:
    Device.objects.update(roles=[])


def without_network() -> None:
    interface = Interface.objects.get(device__name="sw-3", name="to-ctl-3")
    interface.addresses = []
    entity_save(entity=interface, actor=None)


def without_links() -> None:
    Link.objects.filter(name__contains="sw5").delete()


def with_a_name() -> None:
    ClusterMember.objects.filter(name="ctl-2").update(address="two.example")


def without_members() -> None:
    ClusterMember.objects.all().delete()


@pytest.mark.parametrize(
    ("change", "words"),
    [
        (without_members, "the cluster has not responded"),
        (without_roles, "add the devices between its members with the role cluster.switch"),
        (without_network, "Add a switch interface with an address in the subnet of ctl-3 (10.30.3.10)"),
        (without_links, "Add the links that connect sw-1 to sw-5"),
        (with_a_name, "Member ctl-2 has the address two.example: routes need an IPv4 address"),
    ],
)
def test_what_is_missing_is_said(cluster: Cluster, change: Any, words: str) -> None:
    change()
    client = session_client("operator")
    answer = client.post(
        f"/api/v1/cluster/clusters/{cluster.pk}/protection/plan/", {}, content_type="application/json"
    )
    assert answer.status_code == 400
    assert words in answer.content.decode()
    assert words in client.get(f"/cluster/{cluster.pk}/protection/").content.decode()


def test_a_link_without_addresses_is_left_out_with_a_hint(cluster: Cluster) -> None:
    Interface.objects.filter(name="to-sw-2", device__name="sw-1").update(addresses=[])
    plan = (
        session_client("operator")
        .post(f"/api/v1/cluster/clusters/{cluster.pk}/protection/plan/", {}, content_type="application/json")
        .json()
    )
    assert plan["hints"] == [
        "Link sw1-sw2 is ignored: give sw-1:to-sw-2 and sw-2:to-sw-1 IPv4 addresses in the same subnet"
    ]
