"""Packages for a later role. A stand-in for apt-get "installs" a program into a folder of the test."""

import asyncio
import contextlib
import json
import sys
import sysconfig
import venv
from unittest.mock import Mock

import pytest

from nfvportal.agent import command, packages
from nfvportal.agent.role import end_task
from nfvportal.agent.service import Service
from nfvportal.plugins import AgentRole
from tests.support.waiting import wait_until

ROLE = "test.role"


@pytest.fixture
def folder(tmp_path, monkeypatch):
    programs = {
        "apt-get": 'echo "$*" >>asked; [ ! -e offline ] && ln -s /bin/sh frobd',
        "systemctl": 'echo "$*" >>services',
        **dict.fromkeys(("ip", "nft", "python3"), ""),
    }
    for name, text in programs.items():
        (tmp_path / name).write_text(f"#!/bin/sh\ncd {tmp_path}\n{text}\n")
        (tmp_path / name).chmod(0o755)
    for name in ("ln", "mkdir"):
        (tmp_path / name).symlink_to(f"/bin/{name}")
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setitem(packages.DECLARED, ROLE, AgentRole("", "", programs={"frobd": "frob-server"}))
    monkeypatch.setattr(packages, "CHECK_EVERY_S", 0.01)
    monkeypatch.setattr(packages, "FIRST_RETRY_S", 0.2)
    return tmp_path


@contextlib.asynccontextmanager
async def installer(folder, restart=None):
    roles = Mock(return_value=[ROLE, "unknown; reboot"])
    made = packages.PackageInstaller(folder, roles, restart)
    task = asyncio.create_task(made.run())
    try:
        await until(lambda: roles.call_count)
        yield made
    finally:
        await end_task(task)


async def until(condition):
    await asyncio.to_thread(wait_until, condition, "the installer has acted")


async def test_nothing_is_installed_until_the_owner_allows_it(folder):
    async with installer(folder) as made:
        assert packages.ADVICE.search(made.advice(ROLE))[0].startswith(
            "To install frobd, run on the device: "
        )
        assert not (folder / packages.SCRIPT).exists()
        packages.permission_set(folder, is_allowed=True)
        await until(lambda: (folder / "services").exists())
        assert made.advice(ROLE) == ""
    assert (folder / "asked").read_text() == "install -y -q --no-install-recommends --no-remove frob-server\n"


async def test_a_failed_installation_is_reported_and_repeated(folder):
    packages.permission_set(folder, is_allowed=True)
    (folder / "offline").touch()
    async with installer(folder) as made:
        await until(lambda: "could not install frobd" in made.advice(ROLE))
        (folder / "offline").unlink()
        await until(lambda: not made.advice(ROLE))


@pytest.mark.parametrize("has_sudo", [True, False])
def test_the_advice_names_the_launcher_of_the_service(folder, monkeypatch, has_sudo):
    monkeypatch.setattr(Service, "is_installed", True)
    monkeypatch.setattr(packages, "has_program", lambda name: has_sudo and name == "sudo")
    advice = packages.PackageInstaller(folder, list, Mock()).advice(ROLE)
    assert advice.endswith(f"device: {'sudo ' * has_sudo}nfvportal-agent install-packages")


async def test_the_agent_restarts_into_a_new_environment(folder, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", sysconfig.get_path("purelib"))  # for what an archive brings along
    async with installer(folder, restart := Mock()):
        venv.create(folder / "venv", symlinks=True)
        await until(lambda: restart.called)


async def test_the_agent_restarts_on_a_new_python_once_that_can_run_it(folder, monkeypatch):
    (folder / "python3.11").touch()
    (folder / "python3.13").write_text(f"#!/bin/sh\necho >{folder}/tried\n[ -e {folder}/complete ]\n")
    (folder / "python3.13").chmod(0o755)
    (link := folder / "python").symlink_to("python3.11")
    monkeypatch.setattr(sys, "executable", str(link))
    async with installer(folder, restart := Mock()):
        link.unlink()
        link.symlink_to("python3.13")
        await until((folder / "tried").exists)
        assert not restart.called
        (folder / "complete").touch()
        await until(lambda: restart.called)


def test_python_packages_count_as_missing_if_too_old(monkeypatch):
    wanted = {"django": "4.10", "pytest": "999", "no-such-thing": "1"}
    monkeypatch.setitem(packages.DECLARED, ROLE, AgentRole("", "", pypi_packages=wanted))
    assert packages.missing_packages([ROLE]) == ["no-such-thing", "pytest"]


def test_the_command_installs_once_without_granting_permission(folder, monkeypatch):
    def run(*words):
        monkeypatch.setattr(sys, "argv", ["nfvportal-agent", "--folder", str(folder), *words])
        command.main()
        return (folder / packages.PERMISSION).exists()

    monkeypatch.setattr("os.geteuid", lambda: 0)
    (folder / "agent.zip").touch()
    (folder / "state").mkdir()
    (folder / "state/desired.json").write_text(json.dumps({ROLE: {"revision": 1, "spec": {}}}))
    assert not run("install-packages")
    assert (folder / "frobd").exists()
    assert run("automatic-packages", "on")
    assert not run("automatic-packages", "off")
