"""Deployments in the portal: input, guards, pages and configuration files."""

import json
import time

import pytest
from django.urls import reverse
from django.utils import timezone

from apps.cluster.models import Cluster, Deployment, DeploymentClient, DeploymentMember, MemberReport
from apps.cluster.selectors import cluster_line, cluster_list
from apps.cluster.services.readings import clusters_read
from apps.cluster.services.rotation import rotation_start
from apps.cluster.services.server_reports import server_reports_store
from apps.cluster.specs.deployments import connection_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.audit.models import AuditEntry
from nfvportal.portal.config.services import config_export
from nfvportal.portal.inventory.models import Device, Interface
from tests.support.configuration import apply, assert_no_change, rejected
from tests.support.consensus import API, NAMES, client_make, device_make
from tests.support.devices import desired_spec, device_id
from tests.support.people import session_client
from tests.unit.cluster.rest_calls import members, send

pytestmark = [pytest.mark.django_db, pytest.mark.slow]
SECTION = "cluster.deployments"


@pytest.fixture
def shared():
    device_make("m4", "127.9.9.4")
    return client_make().deployment


@pytest.fixture
def admin():
    return session_client("admin")


def report(deployment, name, state="running", age_s=0, sender="", **newer):
    row = {"at_s": time.time() - age_s, "token": deployment.token, "name": name, "state": state, "detail": ""}
    row |= {"revision": deployment.revision, "voter_count": 3, **newer}
    server_reports_store(device_id=device_id(sender or name), columns={key: [row[key]] for key in row})


def test_bad_input_names_its_cause(shared, admin):
    Interface.objects.create(device_id=device_id("m4"), name="eth1", addresses=["127.9.8.4/24"])
    for fields, message in [
        ({"name": "shared"}, "already exists"),
        ({"members": members("m1", "m2")}, "3 to 7 devices"),
        ({"members": members("m1", "m2", "m2")}, "must not repeat"),
        ({"members": members("m1", "m2", "m4")}, "127.9.8.4, 127.9.9.4"),
        (
            {"members": [*members("m1", "m2"), {"device": "m3", "address": "127.9.9.7"}]},
            "addresses: 127.9.9.3",
        ),
        ({"port": 2380}, "overlaps the ports of member m1 of shared"),
        ({"offloads": ["quorum"]}, "only the backend raft"),
    ]:
        response = send(admin, "post", "deployments/", {"name": "new", "members": members(*NAMES), **fields})
        assert (response.status_code, message in response.text) == (400, True), response.text
    assert "cannot be changed" in send(admin, "patch", f"deployments/{shared.pk}/", {"port": 9}).text
    assert "is required" in send(admin, "patch", f"deployments/{shared.pk}/", {"members": [{}]}).text
    assert "already has" in send(admin, "post", "clients/", {"cluster": "shared", "name": "firewalls"}).text
    assert (
        send(admin, "post", "deployments/", {"name": "new", "members": members(*NAMES)}).json()["port"]
        == 2381
    )


def test_members_and_credentials_stay_while_an_agent_is_held(shared, admin):
    for name in NAMES:
        report(shared, name)
    Device.objects.filter(name="m2").update(agent_version="0.12.0")
    replaced = send(admin, "post", f"deployments/{shared.pk}/replace/", {"member": "m3", "device": "m4"})
    assert "update the agent of m2 first" in replaced.text
    with pytest.raises(InvalidInputError, match="update the agent of m2 first"):
        rotation_start(deployment=shared, actor=None)


def test_a_replacement_must_keep_a_quorum(shared, admin):
    def replace(name):
        return send(admin, "post", f"deployments/{shared.pk}/replace/", {"member": name, "device": "m4"})

    report(shared, "m1")
    report(shared, "m2")
    report(shared, "m2", "failed", age_s=5)  # late
    report(shared, "m3", age_s=600)
    report(shared, "m3", sender="m1")
    assert "must keep 2 running members for a quorum, but would keep: m2." in replace("m1").text
    assert desired_spec("m3", "cluster.server")
    assert replace("m3").status_code == 200
    assert desired_spec("m3", "cluster.server") is None
    assert Cluster.objects.get().endpoints == [f"https://127.9.9.{host}:2379" for host in (1, 2, 4)]


@pytest.mark.parametrize(
    ("affected", "fixed"),
    [("3.4.44", "3.8.0"), ("3.5.32", "3.5.33"), ("3.6.13", "3.6.14"), ("3.7.0", "3.7.1")],
)
def test_the_page_names_members_whose_etcd_lets_clients_bypass_permissions(shared, admin, affected, fixed):
    def page(*told):
        MemberReport.objects.all().delete()
        for name, one in zip(NAMES, told, strict=True):
            times = {"at": timezone.now(), "changed_at": timezone.now()}
            MemberReport.objects.create(cluster=shared.cluster, device_id=device_id(name), told=one, **times)
        return admin.get(reverse("cluster_deployment", args=[shared.pk])).text

    text = page({"version": affected}, {"version": fixed}, "timed out")
    assert f"Check m1 ({affected}), m3 (version unknown)." in text
    assert "bypass" not in page(*[{"version": fixed}] * 3)


def test_a_cluster_is_not_deleted_by_accident(shared, admin):
    assert "is_protected" in send(admin, "delete", f"deployments/{shared.pk}/").text
    assert "its deployment" in send(admin, "delete", f"clusters/{shared.cluster_id}/").text
    assert "its deployment" in send(admin, "patch", f"clusters/{shared.cluster_id}/", {"user": ""}).text
    assert "must be set to false" in rejected({SECTION: [], "cluster.clients": []}, prune=True)
    assert_no_change({"cluster.clusters": []}, prune=True)
    admin.post(f"/cluster/{shared.cluster_id}/edit/", {"delete": "1"})
    page = f"/cluster/deployments/{shared.pk}/change/"
    assert "Type shared" in admin.post(page, {"action": "delete", "confirmation": "yes"}).text
    assert desired_spec("m1", "cluster.server")
    admin.post(page, {"action": "delete", "confirmation": "shared"})
    assert (Cluster.objects.count(), desired_spec("m1", "cluster.server")) == (0, None)


def test_only_the_connection_file_shows_secrets(shared, admin):
    page = f"/cluster/deployments/{shared.pk}/"
    file = admin.post(f"{page}change/", {"action": "download", "client": "firewalls"}).json()
    assert file == connection_of(shared.clients.get())
    assert desired_spec("m1", "cluster.server")
    device = f"devices/{device_id('m1')}/"
    paths = (page, f"/{device}", f"/api/v1/inventory/{device}", f"{API}deployments/", f"{API}clients/")
    shown = [*(admin.get(path).text for path in paths), config_export(), list(AuditEntry.objects.values())]
    for secret in (file["password"], shared.secrets["secret"], "PRIVATE KEY"):
        assert secret not in json.dumps(shown, default=str)


def test_the_forms_deploy_on_new_devices_and_manage_the_cluster(admin):
    device_make("m1", "127.9.9.1")
    form = {"name": "shared", "backend": "etcd", "members": "m1\r\n\r\nm2\t127.9.9.2\r\nm3, 127.9.9.3"}
    assert "There is no device m2" in admin.post("/cluster/deploy/", form).text
    assert "one device per line" in admin.post("/cluster/deploy/", {**form, "members": "m1 m2 m3"}).text
    done = admin.post("/cluster/deploy/", {**form, "site": "north"}).text
    assert 'data-enrolment="m3"' in done
    assert "(probes) and 4799 (relays)" in done
    assert Device.objects.get(name="m1").roles == ["cluster.server", "cluster.member"]
    shared = Deployment.objects.get()
    page, replacement = f"/cluster/deployments/{shared.pk}/change/", {"member": "m3", "device": "m3"}
    assert "would keep: none" in admin.post(page, {"action": "replace", **replacement}).text
    report(shared, "m1")
    report(shared, "m2")
    assert "m3+1" in admin.post(page, {"action": "replace", **replacement}, follow=True).text
    assert (
        "&lt;b&gt;" in admin.post(page, {"action": "issue", "name": "a", "prefix": "<b>"}, follow=True).text
    )
    assert "No clients yet" in admin.post(page, {"action": "revoke", "client": "a"}, follow=True).text


def test_a_configuration_file_changes_members_and_clients(shared):
    def document(*names, **fields):
        return {SECTION: [{"name": "shared", "members": members(*names), **fields}]}

    assert_no_change(document("m3", "m2", "m1"))
    assert "m4 needs the roles" in rejected(document(*NAMES, "m4"))
    Device.objects.update(roles=["cluster.server", "cluster.member"])
    for name in NAMES:
        report(shared, name)
    assert apply(document("m1", "m2", "m4")) == [f"update {SECTION} shared"]
    assert [*DeploymentMember.objects.values_list("name", flat=True)] == ["m1", "m2", "m4+1"]
    client = {"cluster": "shared", "name": "firewalls", "prefix": "a"}
    assert "prefix: cannot be changed" in rejected({"cluster.clients": [client]})
    apply(document(*NAMES, name="fast", backend="raft"))
    assert "only with the backend etcd" in rejected(document("m1", "m2", "m4", name="fast"))
    assert "needs the backend etcd" in rejected({"cluster.clients": [{**client, "cluster": "fast"}]})


def test_a_client_is_made_available_to_nfs_with_the_same_credentials(shared, admin):
    before = shared.clients.get()
    send(admin, "patch", f"clients/{before.pk}/", {"allows_nfs": True})
    assert (shared.clients.get().allows_nfs, shared.clients.get().secrets) == (True, before.secrets)


SNAPSHOTS = {"files": [["20260301T090000Z.db", 1772355600.0, 20480]], "error": ""}


def page_post(admin, deployment, action, **fields):
    return admin.post(
        reverse("cluster_deployment_change", args=[deployment.pk]), {"action": action, **fields}
    )


def test_a_restore_needs_the_name_and_a_reachable_snapshot(shared, admin):
    report(shared, "m1", snapshots=SNAPSHOTS)
    report(shared, "m2", age_s=60, snapshots=SNAPSHOTS)
    body = {"device": "m1", "snapshot": SNAPSHOTS["files"][0][0], "confirmation": "shared"}
    for fields, message in [
        ({"confirmation": "yes"}, "name, shared"),
        ({"snapshot": "../data"}, "not among the snapshots"),
        ({"device": "m2"}, "whose agent is not reporting"),
    ]:
        response = send(admin, "post", f"deployments/{shared.pk}/restore/", body | fields)
        assert (response.status_code, message in response.text) == (400, True), response.text
    assert "2026-03-01 09:00:00 UTC on m1" in admin.get(reverse("cluster_deployment", args=[shared.pk])).text
    assert (
        page_post(
            admin, shared, "restore", snapshot=f"m1/{body['snapshot']}", confirmation="shared"
        ).status_code
        == 302
    )
    servers = [desired_spec(name, "cluster.server")["servers"][0] for name in NAMES]
    assert [(one["name"], one["restore_from"]) for one in servers] == [
        ("m1+1", body["snapshot"]), ("m2+1", ""), ("m3+1", ""),
    ]  # fmt: skip
    assert servers[0]["revocations"] != shared.revocations, "clients stay out until their users exist"
    report(Deployment.objects.get(), "m1+1", sender="m1")
    assert desired_spec("m1", "cluster.server")["servers"][0]["revocations"] == shared.revocations


def test_the_page_schedules_snapshots_and_failures_raise_an_alarm(shared, admin):
    assert (
        "greater than or equal to 1"
        in page_post(admin, shared, "schedule", snapshot_minutes=5, snapshots_kept=0).text
    )
    page_post(admin, shared, "schedule", snapshot_minutes=5, snapshots_kept=3)
    page_post(admin, shared, "snapshot")
    (server,) = desired_spec("m1", "cluster.server")["servers"]
    assert (server["snapshot_every_s"], server["snapshots_kept"], server["snapshot_request"] > 0) == (
        300,
        3,
        True,
    )
    report(shared, "m1", snapshots={"files": [], "error": "the disk is nearly full"})
    clusters_read()
    assert Alarm.objects.get(kind="cluster.snapshots_failing").words == "m1: the disk is nearly full."


def test_a_rotation_restarts_one_member_at_a_time(shared, admin):
    def all_report(**newer):
        for name in NAMES:
            report(Deployment.objects.get(), name, **newer)

    def trusted():
        servers = (desired_spec(name, "cluster.server")["servers"][0] for name in NAMES)
        return [server["certificates"]["ca.crt"].count("BEGIN") for server in servers]

    assert "deployment must be ready" in page_post(admin, shared, "start_rotation").text
    all_report()
    assert "update m1, m2, m3" in page_post(admin, shared, "start_rotation").text
    all_report(snapshots=SNAPSHOTS)
    page_post(admin, shared, "start_rotation")
    assert "is waiting to be finished" in page_post(admin, shared, "finish_rotation").text
    send(admin, "post", "clients/", {"cluster": "shared", "name": "late"})
    old = [connection_of(client) for client in DeploymentClient.objects.all()]
    steps = []
    for _ in range(5):
        steps.append(trusted())
        all_report(snapshots=SNAPSHOTS)
    assert steps == [[1, 1, 1], [2, 1, 1], [2, 2, 1], [2, 2, 2], [2, 2, 2]]
    new = [connection_of(client) for client in DeploymentClient.objects.all()]
    (server,) = desired_spec("m1", "cluster.server")["servers"]
    assert len({one["user"] for one in (*old, *new)} & {one["user"] for one in server["clients"]}) == 4
    assert all("standby" not in file for file in new)


def test_elections_before_the_last_change_are_no_oscillation(shared):
    now_s = time.time()
    for name in NAMES:
        shared.cluster.members.create(
            member_id=name, name=name, address=f"127.9.9.{name[1]}", leader="m1", term=4
        )
    changes = [[now_s - 40 + 10 * term, f"m{term % 3 + 1}", term] for term in (1, 2, 3)]
    Cluster.objects.update(leader="m1", leader_changes=changes, read_at=timezone.now())
    states = []
    for revision in (now_s - 60, now_s - 5):
        Deployment.objects.update(revision=revision)
        states.append(cluster_line(cluster_list().get()).state)
    assert states == ["down", "up"]
