"""Real agents of earlier releases, from git history, are held by today's portal, and updated."""

import asyncio
import json
import os
import signal
import subprocess
import sys
from contextlib import asynccontextmanager, contextmanager

import pytest

from apps.wan.formats.gateway_spec import parse_gateway_spec
from apps.wan.pairs.portal.models import SitePair
from nfvportal.portal.events.models import Event
from nfvportal.portal.fleet.agent_archive import agent_sha256
from nfvportal.portal.fleet.summaries import summaries_store
from nfvportal.portal.inventory.desired_states import device_reconcile, marked_reconcile
from nfvportal.portal.inventory.enrolment import enrolment_open
from nfvportal.portal.inventory.held import HELD
from nfvportal.portal.inventory.models import DesiredState, Device
from nfvportal.portal.jobs.models import Job, JobState
from nfvportal.portal.jobs.runner import run_job
from nfvportal.server.tether import tether
from tests import CHECKOUT
from tests.bed.network import private_namespaces
from tests.device.in_namespace import add_wire
from tests.support.web import eventually, in_database, web_serve
from tests.system.upgrades.installation import WITH_BACKUPS, WITH_SUMMARIES
from tests.system.upgrades.old_agents import archive_build
from tests.system.upgrades.values import SUMMARY, summarised_minutes
from tests.unit.compatibility.history import has_release, release_extract


@pytest.fixture(autouse=True)
def _network():
    """The portal and the agent share a network, which has the interfaces of the recorded ``gw-a``."""
    with private_namespaces():
        add_wire("lan0", "10.1.1.1/24")
        for link, number in {"fiber": 1, "dsl": 5, "lte": 9}.items():
            add_wire(f"wan-{link}", f"192.0.2.{number}/30")
        yield


@pytest.fixture
def source(release, tmp_path):
    """The source tree of the test's ``release``."""
    if not has_release(release):
        pytest.skip(f"git history does not hold {release}: this needs a full clone")
    (tmp_path / "source").mkdir()
    release_extract(release, tmp_path / "source", "nfvportal", "apps", "pyproject.toml", "manage.py")
    return tmp_path / "source"


@contextmanager
def gateway(code, *arguments):
    """Run Python with ``code`` first on its path. All that it starts ends with the block."""
    process = subprocess.Popen(
        ["unshare", "--pid", "--kill-child", "sh", "-c", '"$@"; exit $?', "sh", sys.executable, *arguments],
        cwd=code.parent, env={**os.environ, "PYTHONPATH": str(code)}, preexec_fn=tether(signal.SIGKILL),
    )  # fmt: skip
    try:
        yield process
    finally:
        process.kill()
        process.wait()


def pair_change(hold_max_s):
    SitePair.objects.update(hold_max_s=hold_max_s)
    device_reconcile(Device.objects.get(name="gw-a").pk)


async def applied_hold_max_s(agent, state_dir, *, is_held):
    """Wait until the agent has stored, applied and reported its desired state; return a value from it."""

    def reported():
        assert agent.poll() is None
        marked_reconcile()
        state = DesiredState.objects.select_related("device").get(device__name="gw-a", role="wan.gateway")
        is_reported = state.device.status == "online" and state.applied_ok is not None
        is_current = state.applied_revision == state.revision and (state.problem == HELD) == is_held
        return state if is_reported and is_current else None

    state = await eventually(lambda: in_database(reported))
    assert state.applied_ok, state.applied_error
    stored = json.loads((state_dir / "desired.json").read_text())["wan.gateway"]
    assert stored == {"revision": state.revision, "spec": state.spec}
    return parse_gateway_spec(state.spec)[0].spec.hold_down.max_s


def without_sensor():
    """Leave the gateway one role: the sensor would compile its kernels first."""
    Device.objects.filter(name="gw-a").update(roles=["wan.gateway"])
    DesiredState.objects.filter(role__startswith="mptcp.").delete()
    DesiredState.objects.filter(device__name="gw-a").update(applied_ok=None)


@pytest.mark.parametrize("release", WITH_BACKUPS)
@pytest.mark.long(unless=["2019441"])
async def test_an_old_agent_is_held_until_it_has_updated_itself(source, upgraded, tmp_path):
    def update():
        job = Job.objects.create(kind="inventory.update_agents", params={"pause_s": 0})
        run_job(str(job.pk))
        job.refresh_from_db()
        return job

    folder = tmp_path / "device"
    archive_build(source, folder)
    await in_database(without_sensor)
    code = await in_database(lambda: enrolment_open(device=Device.objects.get(name="gw-a"), actor=None))
    async with web_serve(tmp_path) as server:
        join = ["-m", "nfvportal.agent.join", server.url.replace("ws:", "http:"), code, "--folder", folder]
        with gateway(folder / "agent.zip", *join, "--foreground") as agent:
            await in_database(pair_change, 11)
            assert await applied_hold_max_s(agent, folder / "state", is_held=True) != 11
            device = await in_database(Device.objects.get, name="gw-a")
            assert device.capabilities["archive"] not in ("", agent_sha256())
            updating = asyncio.create_task(in_database(update))
            while not (await asyncio.wait([updating], timeout=0.5))[0]:
                await in_database(
                    marked_reconcile
                )  # as a worker would: the job waits for the new version's specs
            job = updating.result()
            assert (job.state, job.result) == (JobState.SUCCEEDED, {"updated": 1}), job.error
            assert await applied_hold_max_s(agent, folder / "state", is_held=False) == 11
            device = await in_database(Device.objects.get, name="gw-a")
            assert device.capabilities["archive"] == agent_sha256()


@asynccontextmanager
async def stored_gateway(installation, code):
    """Run a portal, and the agent in ``code`` on the recorded state directory of ``gw-a``."""
    folder = installation.paths.agents / "gw-a"
    stored = json.loads((folder / "desired.json").read_text())
    (folder / "desired.json").write_text(json.dumps({"wan.gateway": stored["wan.gateway"]}))
    await in_database(without_sensor)
    options = ["--device", "gw-a", "--token-file", folder / "token", "--state-dir", folder]
    async with web_serve(installation.folder) as server:
        with gateway(code, "-P", "-m", "nfvportal.agent", *options, "--portal", server.agent_portal) as agent:
            yield agent


@pytest.mark.parametrize("release", WITH_SUMMARIES)
@pytest.mark.usefixtures("recorded_time")
@pytest.mark.long(unless=["2019441"])
async def test_an_updated_agent_delivers_what_the_old_one_has_queued(upgraded):
    def spooled_minute():
        summaries_store()
        return summarised_minutes(upgraded).get(3)

    folder = upgraded.paths.agents / "gw-a"
    queued = json.loads((folder / "events.json").read_text())[-1]
    events = Event.objects.filter(device_name="gw-a", type=queued["event"], data=queued["data"])
    assert not await in_database(events.exists)
    assert await in_database(spooled_minute) is None
    async with stored_gateway(upgraded, CHECKOUT) as agent:
        await in_database(pair_change, 11)
        assert await applied_hold_max_s(agent, folder, is_held=False) == 11
        assert await eventually(lambda: in_database(spooled_minute)) == SUMMARY
        assert await eventually(lambda: in_database(events.count)) == 1
