"""Attachment points: every site has its own, one machine is enough, and a live chain that does not work is reported."""

import time
import uuid

import pytest

from apps.chains import tasks
from apps.chains.agent.shared.local_fabric import local_fabric_of
from apps.chains.engine.plane.bulk import bulk_to_json
from apps.chains.engine.plane.operators import Operator, OperatorKind, OperatorTable
from apps.chains.formats.device_spec import parse_classifier_spec, parse_server_spec
from apps.chains.models import AttachmentPoint
from apps.chains.selectors import overlaps_of
from apps.chains.selectors.devices import chain_devices
from apps.chains.services import deployments, losses
from apps.chains.services.calibration import measured_of
from apps.chains.services.plans import plan_make, servers_at_hand
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.inventory.models import DesiredState, Device, Interface, Site
from tests.support.chains import (
    PARAMS,
    agent_event,
    box_make,
    chain_make,
    classifier_columns,
    deployed,
    devices_answer,
    plan_of,
    runnable,
)
from tests.support.devices import desired_spec
from tests.support.people import session_client
from tests.unit.chains.attached import chains_at, lasting

pytestmark = pytest.mark.usefixtures("catalogue")
POINTS = "/api/v1/chains/attachment-points/"
NFS = ("firewall", "nat")


def second_site():
    site = Site.objects.create(name="b")
    for number, (name, role) in enumerate((("b-box", "chains.classifier"), ("b-nf", "chains.server"))):
        device = Device.objects.create(name=name, site=site, kind="server", roles=[role], status="online")
        Interface.objects.create(device=device, name="fabric", mac=f"02:00:00:00:01:0{number}")


def test_one_machine_needs_no_fabric():
    box_make("box")
    assert deployed(runnable("edge", NFS)).servers == ["box"]
    classifier, server = (desired_spec("box", f"chains.{role}") for role in ("classifier", "server"))
    parsed = parse_classifier_spec(classifier)
    assert (parsed.ingress, parsed.egress, len(parse_server_spec(server).nfs)) == ("lan0", "wan0", 2)
    local = local_fabric_of(classifier)
    assert (local, local.parent) == (local_fabric_of(server), "")
    peers = {"classifier": local.ends[classifier["fabric"]], "box": local.ends[server["fabric"]]}
    assert classifier["paths"][0]["peers"] == server["paths"][0]["peers"] == peers
    assert len(set(peers.values())) == 2


def test_a_deployment_waits_for_both_roles_of_one_machine():
    box_make("box")
    row = deployments.deployment_begin(
        plan_id=plan_of(runnable("edge", NFS)).pk, job_id=uuid.uuid4(), actor=None
    )
    devices_answer(role="chains.server")
    assert not deployments.devices_note(row)
    devices_answer()
    assert deployments.devices_note(row)
    devices_answer(ok=False, error="lan0 does not exist", role="chains.classifier")
    with pytest.raises(InvalidInputError, match="lan0 does not exist"):
        deployments.devices_note(row)


@pytest.mark.slow
def test_each_site_has_its_own_classifier_and_servers(fabric):
    existing = runnable("old", NFS)
    deployed(existing)
    second_site()
    box_make("box")
    assert deployed(runnable("at-b", NFS, attachment="b-box")).servers == ["b-nf"]
    plan = plan_of(runnable("at-box", NFS, attachment="box"))
    assert overlaps_of(plan) == [], "the same match and NAT address at another site is no conflict"
    assert deployed(plan.chain, plan).servers == ["box"]
    assert all(name.startswith("dc-server") for name in deployed(existing).servers)
    assert [chains_at(name) for name in ("dc-classifier", "b-box", "box")] == [{"old"}, {"at-b"}, {"at-box"}]
    assert lasting("chains.overshadowed") == []


def test_the_attachment_point_is_never_guessed(fabric):
    second_site()
    with pytest.raises(InvalidInputError, match="attachment: is required"):
        deployments.plan_check(plan_of(runnable("which", NFS)))
    with pytest.raises(InvalidInputError, match="b-nf is not a device with the role"):
        deployments.plan_check(plan_of(runnable("wrong", NFS, attachment="b-nf")))
    deployed(chain_make("pinned", nfs=[{"name": "monitor", "type": "monitor", "pinned_server": "b-nf"}]))
    assert chains_at("b-box") == {"pinned"}


def test_a_classifier_with_a_fabric_can_be_one_of_its_servers(fabric):
    Device.objects.filter(name="dc-classifier").update(roles=["chains.classifier", "chains.server"])
    deployed(chain_make("far", nfs=[{"name": "monitor", "type": "monitor", "pinned_server": "dc-server-1"}]))
    own = desired_spec("dc-classifier", "chains.server")
    assert (own["paths"], own["local_fabric"]["parent"]) == ([], "fabric")
    peers = desired_spec("dc-server-1", "chains.server")["paths"][0]["peers"]
    assert peers["classifier"] == own["local_fabric"]["ends"]["nfv-classifier"]


def test_plans_avoid_a_server_that_rejected_its_role():
    box_make("box")
    devices_answer(ok=False, error="numba is not installed", role="chains.server")
    assert servers_at_hand() == ()
    assert not plan_make(chain=runnable("edge", NFS)).is_feasible


@pytest.mark.slow
def test_a_changed_mac_address_reaches_the_peers(fabric):
    server = fabric[deployed(runnable("edge", NFS)).servers[0]]

    def report(**state):
        event = agent_event("chains.server.state", server.name, **state)
        type(event).objects.filter(pk=event.pk).update(device_id=server.pk)
        tasks.follow_fabric(event.pk)
        devices_answer()
        return DesiredState.objects.get(role="chains.classifier").spec["paths"][0]["peers"][server.name]

    new = "02:00:00:00:00:99"
    assert report(mac=new, fabric="fabric") == new
    for ignored in (
        {"mac": "00:00:00:00:00:00"},
        {"mac": 7},
        {"mac": "02:4e:11:00:00:01", "fabric": "nfv-server"},
    ):
        assert report(**ignored) == new


@pytest.mark.slow
def test_lost_packets_are_an_alarm_with_the_cause(fabric):
    row, now = deployed(runnable("edge", NFS)), time.time()

    def second(number, **counts):
        columns = classifier_columns(row, now + number, **{name: [count] for name, count in counts.items()})
        tasks.ingest_classifier_samples(0, columns)
        return lasting(losses.PACKETS_LOST)

    assert second(0, out=100, timed_out=0) == second(1, out=200, timed_out=3) == []
    assert "fabric's links, VLAN and MTU" in second(2, out=200, timed_out=50)[0]
    Device.objects.filter(name=row.servers[0]).update(status="offline")
    assert f"the agent of {row.servers[0]} is offline" in second(3, out=200, timed_out=90)[0]
    assert second(4, out=200, timed_out=90), "without packets, nothing says that it works again"
    assert second(5, out=210, timed_out=90) == []
    deployed(row.chain, plan_of(row.chain))
    assert second(6, out=210, timed_out=150) == [], "the old epoch's losses are not blamed on the new servers"


def test_a_live_chain_without_a_working_classifier_is_an_alarm():
    box = box_make("box")
    deployed(runnable("edge", NFS))
    devices_answer(ok=False, error="lan0 does not exist", role="chains.classifier")
    losses.attachments_check()
    assert "box failed: lan0 does not exist" in lasting(losses.NOT_ATTACHED)[0]
    devices_answer()
    losses.attachments_check()
    assert lasting(losses.NOT_ATTACHED) == []
    event = agent_event("chains.classifier.state", "box", attachment={"error": "wan0 does not exist"})
    type(event).objects.filter(pk=event.pk).update(device_id=box.pk)
    losses.attachments_check()
    assert "box: wan0 does not exist" in lasting(losses.NOT_ATTACHED)[0]
    assert [row.status for row in chain_devices()] == ["failed", "ready"]
    type(event).objects.filter(pk=event.pk).update(data={"attachment": {"error": "", "is_bypassing": True}})
    losses.attachments_check()
    assert "passes unfiltered" in lasting(losses.NOT_ATTACHED)[0]
    Device.objects.filter(pk=box.pk).update(status="offline")
    AttachmentPoint.objects.update(on_failure="open")
    losses.attachments_check()
    assert (
        "the agent of box is offline; if it is down, traffic passes unfiltered"
        in lasting(losses.NOT_ATTACHED)[0]
    )
    Device.objects.filter(pk=box.pk).update(roles=[])
    losses.attachments_check()
    assert "no longer a classifier" in lasting(losses.NOT_ATTACHED)[0]


@pytest.mark.parametrize(
    ("fields", "error"),
    [
        ({"wan_interface": "lan0"}, "must differ from the LAN interface"),
        ({"wan_interface": ""}, "must be the name of an interface"),
        ({"lan_interface": "a b"}, "must be the name of an interface"),
        ({"lan_interface": "fabric"}, "leads to the chain servers"),
        ({"mode": "routed", "propagates_link_state": True}, "transparent mode only"),
        ({"variables": {"No Name": "x"}}, "lowercase letters"),
        ({"device": "dc-classifier"}, "cannot be changed"),
    ],
)
def test_rest_rejects_what_would_not_work(fabric, fields, error):
    path = f"{POINTS}{box_make('box').attachment_point.pk}/"
    client = session_client("admin")
    before = client.get(path).json()
    answer = client.patch(path, fields, content_type="application/json", headers={"If-Match": "*"})
    assert (answer.status_code, error in answer.text) == (400, True), answer.text
    assert client.get(path).json() == before


def test_rest_adds_one_attachment_point_per_classifier(fabric):
    client = session_client("admin")

    def post(device):
        body = {"device": device, "mode": "routed", "lan_interface": "eth1"}
        return client.post(POINTS, body, content_type="application/json")

    assert "needs the role chains.classifier" in post("dc-server-1").text
    assert post("dc-classifier").json()["wan_interface"] == ""
    assert post("dc-classifier").status_code == 400
    spec = desired_spec("dc-classifier", "chains.classifier")
    assert (spec["mode"], spec["ingress"]) == ("routed", "eth1")


@pytest.mark.slow
def test_the_pages_add_change_and_remove_an_attachment_point():
    client = session_client("admin")
    fields = {"runs_functions": "on", "lan_interface": "lan0", "wan_interface": "wan0"}
    page = client.post("/chains/classifiers/add/", {"site": "lyon", "name": "box", **fields}).text
    (code,) = {part.split()[0] for part in page.split("/join/")[1:]}
    script = client.get(f"/join/{code}").text
    assert "from_pypi 'numba>=0.61' 'hyperscan>=0.9'\nneed numba python3-numba" in script
    edit = f"/chains/classifiers/{Device.objects.get().pk}/"
    assert 'value="wan0"' in client.get(edit).text
    assert "each name once" in client.post(edit, {**fields, "variables": "a=1 a=2"}).text
    client.post(edit, {**fields, "on_failure": "open", "variables": "lan = 10.1.0.0/24, public=203.0.113.1"})
    point = AttachmentPoint.objects.get()
    assert (point.on_failure, point.variables) == ("open", {"lan": "10.1.0.0/24", "public": "203.0.113.1"})
    row = deployed(runnable("edge", NFS))
    assert "box is used by edge" in client.post(f"{edit}remove/").text
    assert "box is used by edge" in client.post(edit, {**fields, "runs_functions": ""}).text
    deployments.removal_finish(row)
    assert client.post(f"{edit}remove/").status_code == 302
    assert (Device.objects.get().roles, AttachmentPoint.objects.count()) == ([], 0)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "is_on", "wanted"),
    [
        ("firewall", True, ("headers", True)),
        ("firewall", False, ("headers", False)),
        ("ids", True, ("payload", False)),
        ("ips", True, ("segments", False)),
    ],
)
def test_paths_get_the_shortcuts_that_their_nfs_allow(kind, is_on, wanted):
    box_make("box", offloads_flows=is_on)
    nfs = [
        {"name": name, "type": name, "params": PARAMS.get(name, {}), "is_mptcp_aware": False}
        for name in ("monitor", kind)
    ]
    deployed(chain_make("edge", nfs=nfs))
    paths = desired_spec("box", "chains.classifier")["paths"]
    assert [(path["long_frames"], path["is_offloadable"]) for path in paths] == [wanted] * 2


@pytest.mark.parametrize(
    ("params", "is_on"), [({}, True), ({"releases_flows": True}, True), ({"releases_flows": True}, False)]
)
def test_a_program_gets_pieces_and_may_let_the_kernel_have_its_released_flows(params, is_on):
    nfs = [
        {"type": "nat", "params": {"port_low": 60_000}},
        {"type": "suricata_ips", "params": params, "writes": []},
    ]
    table = OperatorTable(1, tuple(Operator(n + 1, OperatorKind.NF, "a", nf_index=n) for n in range(2)))
    released = {"offloads_released": True, "table_flows": 5536} if params and is_on else {}
    assert bulk_to_json(table, nfs, offloads_flows=is_on) == {
        "long_frames": "segments", "is_offloadable": False, "takes_pieces": True, **released
    }  # fmt: skip
    for needs_segments in ({"writes": ["ip_tos"]}, {"may_reply": True}):
        assert "takes_pieces" not in bulk_to_json(
            table, [nfs[0], nfs[1] | needs_segments], offloads_flows=is_on
        )


def test_the_device_list_says_why_flows_are_not_offloaded():
    box_make("box")
    devices_answer()
    event = agent_event("chains.classifier.state", "box", flow_offload={"error": "it needs Linux 6.6"})
    type(event).objects.filter(pk=event.pk).update(device_id=Device.objects.get().pk)
    assert (
        "No flow offload: it needs Linux 6.6." in session_client("admin").get("/chains/fabric/devices/").text
    )


@pytest.mark.slow
def test_offloaded_packets_are_not_load_on_the_nfs(fabric):
    row, now = deployed(runnable("edge", NFS)), time.time()
    for second in range(16):
        counts = {"in": [1_000_000 * second], "processed": [200 * second]}
        tasks.ingest_classifier_samples(0, classifier_columns(row, now + second, **counts))
    assert measured_of(row).rate_pps == pytest.approx(200)
