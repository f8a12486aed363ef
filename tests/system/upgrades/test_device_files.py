"""Today's agent reads what the agents of earlier releases kept on disk. ``test_agents.py`` delivers their queues."""

import asyncio
import json
import secrets
from types import SimpleNamespace

import pytest
from django.utils import timezone

from apps.chains.agent.fast.hosted import HostedFunction
from apps.chains.agent.shared.saved_tables import tables_take
from apps.chains.engine.packets.packet import parse
from apps.cluster.agent.server.role import Server
from apps.cluster.models import Deployment
from apps.cluster.services.restores import snapshot_restore
from apps.cluster.services.server_reports import server_reports_store
from apps.cluster.specs.deployments import server_spec
from apps.wan.pairs.agent.links.stall_profiles import StallProfiles
from apps.wan.pairs.engine.silence_habit import SilenceHabit
from nfvportal.agent.capture_permission import allows_captures
from nfvportal.agent.change_guard import ChangeGuard
from nfvportal.agent.desired import Desired, DesiredStore
from nfvportal.agent.portal_names import PortalNames
from nfvportal.portal.inventory.models import Device
from nfvportal.sdk import Store, StoreError
from tests.support.web import eventually, in_database
from tests.system.upgrades.installation import WITH_SUMMARIES, recording_unpack

pytestmark = pytest.mark.parametrize("release", WITH_SUMMARIES)
ROLE = "wan.gateway"


@pytest.fixture
def agents(release, tmp_path):
    """The folder with the state directories of the release's agents."""
    recording_unpack(release, tmp_path)
    return tmp_path / "state/agents"


def test_every_saved_desired_state_loads(agents):
    paths = list(agents.glob("*/desired.json"))
    assert len(paths) >= 5
    for path in paths:
        saved = json.loads(path.read_text())
        assert DesiredStore(path).load() == {role: Desired(**row) for role, row in saved.items()}


def test_a_rolled_back_change_stays_rolled_back(agents):
    desired = DesiredStore(agents / "gw-b/desired.json").load()
    applied = {}
    guard = ChangeGuard(agents / "gw-b/rollback.json", [ROLE], applied.__setitem__, lambda _: None)
    guard.restore(desired)
    guard.want(ROLE, desired[ROLE], desired[ROLE])
    guard.connected()
    assert applied == {ROLE: Desired(desired[ROLE].revision - 1, {"pairs": []})}


def test_the_addresses_of_the_portal_are_known(agents):
    names = PortalNames("portal.test", None)
    names.restore(agents / "gw-b/portal.json")
    assert names.known == ["192.0.2.10", "2001:db8::10"]


def test_a_stall_profile_is_kept(agents):
    expected = SilenceHabit(interval_s=0.01, patient_s=0.03, now_s=0)
    for _ in range(30):
        expected.add(0.2)
    restored = SilenceHabit(interval_s=0.01, patient_s=0.03, now_s=0)
    StallProfiles(agents / "gw-b" / ROLE).hand_to({"lte": restored}, {})
    assert restored.is_frequent
    assert restored.learned() == expected.learned()


def test_captures_stay_forbidden(agents):
    assert allows_captures(agents / "gw-a")
    assert not allows_captures(agents / "gw-b")


def test_a_nat_keeps_its_connections(agents, tmp_path):
    recorded = json.loads((tmp_path / "recorded.json").read_text())["nat"]
    with (agents / "dc-server-1/chains.server/tables").open("r+b") as file:
        saved = tables_take(file)["nat"]
    nat = HostedFunction("nat", recorded["params"], journal=0)
    nat.load(saved)
    assert len(nat.tables["tcp"]) == 1
    reply = parse(bytes.fromhex(recorded["reply"]))
    assert nat.nf.process(reply, recorded["at_us"])
    assert reply.data.hex() == recorded["translated"]


def restore_start(device, snapshot):
    """Restore the cluster ``vault`` on loopback addresses of this test's own; return the device's client URL."""
    deployment = Deployment.objects.get(cluster__name="vault")
    network = f"127.{secrets.randbelow(200) + 20}.{secrets.randbelow(256)}"
    for number, member in enumerate(deployment.members.all(), 1):
        member.address = f"{network}.{number}"
        member.reported_at = timezone.now()
        member.save()
    snapshot_restore(
        deployment=deployment, device=device, snapshot=snapshot, confirmation="vault", actor=None
    )
    return f"https://{deployment.members.get(device=device).address}:{deployment.port}"


def entries_read(connection):
    """Return the client's entries, or ``None`` while the member does not admit clients."""
    try:
        with Store(connection, timeout_s=1) as store:
            return store.items("app/")
    except StoreError as error:
        print(error)
        return None


async def test_an_etcd_snapshot_is_restored_with_its_keys_and_clients(upgraded):
    """Only the founder runs: the other members join empty, and so read nothing that the release wrote."""
    recorded = upgraded.recorded["etcd"]
    device = await in_database(Device.objects.get, name="m1")
    url = await in_database(restore_start, device, recorded["snapshot"])
    reports = asyncio.Queue()
    folder = upgraded.paths.agents / "m1/cluster.server"
    role = Server(SimpleNamespace(state_dir=folder, sample=reports.put_nowait))

    async def served_entries():
        await role.apply(await in_database(server_spec, device))
        report = await reports.get()
        assert report["state"] != ["failed"], report["detail"]
        await in_database(server_reports_store, device_id=device.pk, columns=report)
        if report["state"] != ["running"]:
            return None
        return await asyncio.to_thread(entries_read, recorded["connection"] | {"endpoints": [url]})

    try:
        entries = await eventually(served_entries)
    finally:
        await role.withdraw()
    assert entries["app/site"].value == "Besançon"
    assert {key: list(entry) for key, entry in entries.items()} == recorded["entries"]
