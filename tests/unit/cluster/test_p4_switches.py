"""P4 switches in the portal: specs, download, status and guards."""

import asyncio
import io
import time
import zipfile

import pytest

from apps.cluster.agent.drivers.values import MemberReading, Reading
from apps.cluster.agent.switches.p4_role import P4Switch
from apps.cluster.formats import p4
from apps.cluster.models import Deployment
from apps.cluster.services.p4_switches import p4_reports_store
from apps.cluster.services.readings import clusters_read, reading_store
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.inventory.models import DesiredState, Device, Interface, Link
from nfvportal.portal.inventory.seeds import seed_demo
from tests.device.cluster.agent.role_context import Context
from tests.support.configuration import rejected
from tests.support.consensus import API
from tests.support.devices import desired_spec, device_id
from tests.support.people import session_client
from tests.unit.cluster.rest_calls import members, send

pytestmark = pytest.mark.django_db
THREE = members("raft-1", "raft-2", "raft-3")


@pytest.fixture
def assisted(tmp_path):
    seed_demo(tmp_path, "p4")
    return Deployment.objects.get()


@pytest.fixture
def admin():
    return session_client("admin")


def attached():
    clusters = desired_spec("p4-switch", "cluster.p4")["clusters"]
    return [(one["member_count"], [member["port"] for member in one["members"]]) for one in clusters]


def has_switch():
    return desired_spec("raft-1", "cluster.server")["servers"][0]["has_switch"]


@pytest.mark.slow
def test_the_entries_follow_the_members_that_the_cluster_reports(assisted):
    def report(*hosts):
        listed = (
            MemberReading(f"10.50.0.{host}:4750", f"m{host}", f"https://10.50.0.{host}:4750")
            for host in hosts
        )
        assisted.cluster.refresh_from_db()
        reading_store(cluster=assisted.cluster, reading=Reading(tuple(listed), {}))

    assert attached() == [(5, [1, 2, 3, 4, 5])]
    report(1, 2, 4, 5)
    assert attached() == [(4, [1, 2, 4, 5])]
    report(1, 2, 4, 5, 100, 77)  # the client's host, and one that is not attached
    assert attached() == [(6, [1, 6, 2, 4, 5])]


@pytest.mark.slow
def test_a_switch_that_no_longer_assists_still_forwards(assisted, admin):
    page = f"/cluster/deployments/{assisted.pk}/change/"
    assert has_switch()
    assert "Download program" not in admin.post(page, {"action": "switch", "switch": ""}, follow=True).text
    assert (attached(), has_switch()) == ([], False)
    assert "must be set" in admin.get(f"{API}deployments/{assisted.pk}/p4/").text
    assert (
        "Download program" in admin.post(page, {"action": "switch", "switch": "p4-switch"}, follow=True).text
    )
    assert (len(attached()), has_switch()) == (1, True)
    admin.post(page, {"action": "delete", "confirmation": "assisted"})
    assert desired_spec("p4-switch", "cluster.p4") == {
        "ports": [f"port{n}" for n in range(1, 7)],
        "clusters": [],
    }


@pytest.mark.slow
def test_the_download_equals_the_desired_state(assisted, admin):
    send(
        admin,
        "post",
        "deployments/",
        {"name": "second", "backend": "raft", "members": THREE, "switch": "p4-switch"},
    )
    archive = zipfile.ZipFile(io.BytesIO(admin.get(f"{API}deployments/{assisted.pk}/p4/").content))
    files = {name: archive.read(name).decode() for name in archive.namelist()}
    assert files == {
        "raft_assist.p4": p4.program_text(),
        "ports.txt": " ".join(f"-i {n}@port{n}" for n in range(1, 7)) + "\n",
        "commands.txt": p4.commands(p4.parse_p4_spec(desired_spec("p4-switch", "cluster.p4"))),
    }
    assert "from_member 3 10.50.0.3 4752 => 1 10 3 1" in files["commands.txt"]


@pytest.mark.slow
def test_a_switch_that_cannot_assist_is_rejected(assisted, admin):
    def error(**fields):
        body = {"name": "new", "backend": "raft", "members": THREE, "switch": "p4-switch", **fields}
        response = send(admin, "post", "deployments/", body)
        assert response.status_code == 400
        return response.text

    assert "only the backend raft" in error(backend="etcd")
    assert "offload copies" in error(offloads=["copies"])
    Link.objects.filter(name="raft2-p4").delete()
    Interface.objects.filter(name="port3").update(addresses=["192.0.2.1/24"])
    assert "needs a link to raft-2, raft-3" in error()
    assert "needs the role cluster.p4" in rejected(
        {"cluster.deployments": [{"name": "assisted", "switch": "raft-1"}]}
    )


def test_the_pages_show_what_the_switch_reported(assisted, admin):
    def report(state, sender="p4-switch", age_s=0):
        counters = {"replicated": 1234, "forwarded": 5, "withheld": 6}
        row = {
            "at_s": time.time() - age_s,
            "token": assisted.token,
            "state": state,
            "detail": "",
            "counters": counters,
        }
        p4_reports_store(device_id=device_id(sender), columns={name: [row[name]] for name in row})

    def status():
        return admin.get(f"{API}deployments/{assisted.pk}/status/").json()["switch"]

    desired_spec("p4-switch", "cluster.p4")
    report("assisting", age_s=60)
    report("assisting", sender="raft-1")
    assert (status()["state"], status()["counters"]) == ("unknown", {})
    DesiredState.objects.filter(role="cluster.p4").update(applied_ok=False, applied_error="<b>p4c</b>")
    assert "&lt;b&gt;p4c" in admin.get(f"/cluster/{assisted.cluster_id}/").text
    report("forwarding", age_s=2)
    assert "sees no leader" in status()["detail"]
    report("assisting")
    report("forwarding", age_s=1)
    for page in (f"/cluster/{assisted.cluster_id}/", f"/cluster/deployments/{assisted.pk}/"):
        text = admin.get(page).text
        assert (">assisting<" in text, "1,234" in text) == (True, True)
    Device.objects.filter(name="p4-switch").update(roles=[])
    assert "lost the role" in status()["detail"]


def test_the_portal_does_not_poll_members_that_run_in_the_lab(assisted, settings, monkeypatch):
    settings.LAB_ENABLED, settings.LAB_TOPOLOGY = True, "p4"
    monkeypatch.setattr("socket.socket.connect", lambda *address: pytest.fail(f"connects to {address}"))
    monkeypatch.setattr("apps.cluster.services.readings.publish", lambda *_: None)
    clusters_read()
    assisted.cluster.refresh_from_db()
    assert set(assisted.cluster.problems.values()) == {"it runs in the lab, and its agent is not reporting"}


def test_the_agent_names_a_missing_tool(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(InvalidInputError, match="p4c is not on the agent's PATH"):
        asyncio.run(P4Switch(Context("switch", tmp_path)).apply({"ports": ["eth1"]}))


def test_a_failed_switch_raises_an_alarm(assisted):
    def alarms(roles):
        Device.objects.filter(name="p4-switch").update(roles=roles)
        assisted.cluster.refresh_from_db()
        reading_store(cluster=assisted.cluster, reading=Reading((), {}))
        return Alarm.objects.filter(kind="cluster.p4_failed", lasts=True).count()

    assert [alarms(roles) for roles in ([], ["cluster.p4"])] == [1, 0]
