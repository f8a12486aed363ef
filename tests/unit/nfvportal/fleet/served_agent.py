"""A web server and a real agent with the role ``test.echo``."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from pathlib import Path
from random import Random
from typing import Any

import pytest
import pytest_asyncio

from nfvportal.agent.portal import Portal
from nfvportal.agent.roles import ROLES
from nfvportal.agent.runner import Agent, AgentOptions
from nfvportal.plugins import AgentRole
from nfvportal.portal.fleet import consumers
from nfvportal.portal.fleet.southbound.refusals import RefusalBrake
from nfvportal.portal.inventory.desired import SPECS
from nfvportal.portal.inventory.desired_states import device_reconcile
from nfvportal.portal.inventory.models import DesiredState, Device, Site
from nfvportal.portal.inventory.services import device_token_rotate
from tests.support.web import WebServer, eventually, in_database, web_serve
from tests.unit.nfvportal.agent.echo import ECHO

WANTED: dict[str, dict[str, Any]] = {}


def echo_spec(device: Device) -> dict[str, Any] | None:
    """Return what the test wants of a device."""
    return WANTED.get(device.name)


@pytest.fixture(autouse=True)
def _table(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(ROLES, "test.echo", ECHO["test.echo"])
    monkeypatch.setitem(
        SPECS, "test.echo", AgentRole(ECHO["test.echo"], f"{__name__}:echo_spec", samples_task="test.ingest")
    )
    WANTED.clear()
    monkeypatch.setattr(consumers, "_brake", RefusalBrake())
    monkeypatch.setattr(consumers, "OFFLINE_GRACE_S", 0.05)


@pytest_asyncio.fixture
async def server(tmp_path: Path) -> AsyncIterator[WebServer]:
    async with web_serve(tmp_path) as web:
        yield web


@pytest_asyncio.fixture
async def token(tmp_path: Path) -> str:
    def make() -> str:
        site = Site.objects.create(name="branch")
        device = Device.objects.create(name="gw-a", site=site, kind="gateway", roles=["test.echo"])
        return device_token_rotate(device=device, actor=None)

    raw = await in_database(make)
    (tmp_path / "token").write_text(raw + "\n")
    return raw


@contextlib.asynccontextmanager
async def running_agent(server: WebServer, directory: Path, roles=("test.echo",)) -> AsyncIterator[Agent]:
    options = AgentOptions(
        "gw-a", directory / "token", Portal(server.agent_portal), directory / "agent", roles
    )
    agent = Agent(options, Random(1))
    running = asyncio.create_task(agent.run())
    try:
        yield agent
    finally:
        agent.stop()
        await running


def _device() -> Device:
    return Device.objects.get(name="gw-a")


async def _status(status: str) -> None:
    await eventually(lambda: in_database(lambda: Device.objects.filter(status=status).exists()))


def _want(spec: dict[str, Any]) -> DesiredState:
    WANTED["gw-a"] = spec
    device_reconcile(_device().pk)
    return DesiredState.objects.get(role="test.echo")


async def _applied(revision: int) -> DesiredState:
    def find() -> DesiredState | None:
        return DesiredState.objects.filter(applied_revision=revision).first()

    state = await eventually(lambda: in_database(find))
    assert isinstance(state, DesiredState)
    return state
