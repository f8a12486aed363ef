"""Agents that joined by a line take new versions from the portal, and the version before where the new one fails."""

import asyncio
import os
import resource
import subprocess
import sys
import time
import zipfile
from pathlib import Path

import pytest

from nfvportal.agent import updates
from nfvportal.portal.fleet.agent_archive import agent_archive, agent_sha256
from nfvportal.portal.fleet.update_job import outdated_agents
from nfvportal.portal.inventory.models import Device, DeviceStatus, Site
from nfvportal.portal.inventory.services import device_token_rotate
from nfvportal.portal.jobs.models import Job, JobState
from nfvportal.portal.jobs.runner import run_job
from tests.support.waiting import wait_until
from tests.support.web import eventually, in_database, web_serve
from tests.unit.nfvportal.fleet.enrolled_agent import joined_agent, other_version


@pytest.mark.slow
@pytest.mark.django_db(transaction=True)
async def test_agents_are_updated_by_a_job(tmp_path: Path) -> None:
    def enter() -> None:
        device = Device.objects.create(name="gw", site=Site.objects.create(name="lyon"), kind="gateway")
        (tmp_path / "token").write_text(device_token_rotate(device=device, actor=None))
        (tmp_path / "agent.zip").write_bytes(other_version())

    def update() -> Job:
        job = Job.objects.create(kind="inventory.update_agents", params={"pause_s": 0})
        run_job(str(job.pk))
        job.refresh_from_db()
        return job

    await in_database(enter)
    async with web_serve(tmp_path) as server:
        with joined_agent(tmp_path, server.url):
            await eventually(lambda: in_database(lambda: outdated_agents().exists()))
            job = await in_database(update)
            assert (job.state, job.result) == (JobState.SUCCEEDED, {"updated": 1}), job.error
            device = await in_database(Device.objects.get)
            assert (device.status, device.capabilities["archive"]) == (DeviceStatus.ONLINE, agent_sha256())
            assert not await in_database(lambda: outdated_agents().exists())
            await eventually(lambda: not (tmp_path / "agent.previous").exists())


LOOP = """
from nfvportal.datapath.plane.jit.kernels import compiled

@compiled
def double(number: int) -> int:
    return number * 2
"""
MAKING = """
from apps import double
from nfvportal.datapath.plane.jit.kernels import build

if __name__ == "__main__":
    build(__spec__.name)
"""


@pytest.mark.slow
def test_another_version_has_its_machine_code_when_it_begins(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("NFV_CACHE_DIR", str(tmp_path / "cache"))
    monkeypatch.chdir(tmp_path)
    fetched, archive = tmp_path / "agent.new", tmp_path / "agent.zip"
    fetched.write_bytes(agent_archive())
    with zipfile.ZipFile(fetched, "a") as written:
        written.writestr("apps/double.py", LOOP)
        written.writestr("apps/making.py", MAKING)
    asyncio.run(updates.make_code(fetched, ["apps.gone", "apps.making"]))
    fetched.rename(archive)
    look = "from apps import double; print(double.double.path.exists(), double.double(21))"
    environment = {**os.environ, "PYTHONPATH": str(archive)}
    told = subprocess.run(
        [sys.executable, "-c", look], env=environment, capture_output=True, text=True, check=False
    )
    assert told.stdout == "True 42\n", told.stderr


def test_a_full_disk_costs_no_archive(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    archive, fetched = tmp_path / "agent.zip", tmp_path / "agent.new"
    archive.write_bytes(b"old" * 1000)
    os.utime(archive, (0, 0))
    fetched.write_bytes(b"new" * 1000)
    monkeypatch.setattr(updates, "running_archive", lambda: archive)
    monkeypatch.setattr(os, "execv", lambda *_: None)
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (100, limits[1]))  # no file can grow beyond
    try:
        updates.start_again(fetched)
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)
    previous = updates.before_update()
    assert previous is not None
    assert (previous.read_bytes(), archive.read_bytes()) == (b"old" * 1000, b"new" * 1000)
    assert time.time() - previous.stat().st_mtime < 60, "it has two minutes from now"


@pytest.mark.slow
def test_an_update_that_does_not_reach_the_portal_is_taken_back(tmp_path: Path) -> None:
    (tmp_path / "token").write_text("any")
    before = other_version()
    (tmp_path / "agent.previous").write_bytes(before)
    (tmp_path / "agent.zip").write_bytes(
        other_version("PROVE_WITHIN_S: Final = 120.0", "PROVE_WITHIN_S = 1.0")
    )
    with joined_agent(tmp_path, "ws://127.0.0.1:9"):
        wait_until(lambda: (tmp_path / "agent.zip").read_bytes() == before, "the version before is back")
        assert not (tmp_path / "agent.previous").exists()
