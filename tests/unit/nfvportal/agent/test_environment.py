"""The agent's environment, with the real venv and pip. A folder of small wheels stands in for PyPI."""

import asyncio
import os
import shutil
import signal
import subprocess
import sys
import sysconfig
import zipfile
from pathlib import Path
from unittest.mock import Mock

import pytest

from nfvportal.agent import environment, packages
from nfvportal.agent.desired import Desired, DesiredStore
from nfvportal.agent.role import end_task
from nfvportal.datapath.linux import cpu
from nfvportal.plugins import AgentRole
from nfvportal.portal.fleet.agent_archive import agent_archive
from tests.support.waiting import wait_until
from tests.support.wheels import OUR_PYTHON, give_to_another_python, only_from, write_wheel

pytestmark = pytest.mark.slow
ROLE, WANTED = "test.role", {"frob": "1.2"}
BASE_PYTHON = str(Path(sys.executable).resolve())


@pytest.fixture(scope="module")
def built(tmp_path_factory):
    """An agent's folder with a working environment, and its index."""
    folder = tmp_path_factory.mktemp("agent")
    for name, version in {"frob": "1.10", "extra": "1", "numba": "0.61", "numpy": "2.2"}.items():
        write_wheel(folder / "index", name, version, {f"{name}/__init__.py": ""})
    subprocess.run(
        [BASE_PYTHON, "-m", "nfvportal.agent.environment", folder, "frob>=1.2", "no-wheel>=1"],
        env={**os.environ, **only_from(folder / "index")},
        check=True,
    )
    return folder


@pytest.fixture
def folder(built, tmp_path, monkeypatch):
    folder = tmp_path / "agent"
    subprocess.run(["cp", "-a", built, folder], check=True)
    for name, value in only_from(folder / "index").items():
        monkeypatch.setenv(name, value)
    monkeypatch.setitem(packages.DECLARED, ROLE, AgentRole("", "", pypi_packages=WANTED))
    monkeypatch.setattr(packages, "CHECK_EVERY_S", 0.01)
    return folder


def imports(folder, modules):
    return environment.succeeds(str(folder / "venv/bin/python"), "-c", f"import {modules}")


def add_own_package(site, name, file):
    write_wheel(site.parent, name, "1", {file: ""})
    with zipfile.ZipFile(next(site.parent.glob(f"{name}-*.whl"))) as wheel:
        wheel.extractall(site)


def test_a_new_environment_has_a_working_pip_although_an_optional_library_has_no_wheel(built):
    assert imports(built, "frob")
    assert f"{built}/venv/lib" in subprocess.check_output([built / "venv/bin/pip", "-V"], text=True)
    assert "include-system-site-packages = true" in (built / "venv/pyvenv.cfg").read_text()


def test_a_library_is_added_in_place_after_pip_is_restored(folder):
    for path in (folder / "venv/lib" / OUR_PYTHON).glob("site-packages/pip*"):
        shutil.rmtree(path)
    inode = (folder / "venv").stat().st_ino
    environment.ensure(folder, {**WANTED, "extra": "1"})
    assert imports(folder, "frob, extra, pip")
    assert (folder / "venv").stat().st_ino == inode


def test_a_cpu_without_x86_64_v2_gets_an_older_numpy_also_as_a_dependency(folder, tmp_path, monkeypatch):
    write_wheel(folder / "index", "numpy", "2.4.6", {"numpy/__init__.py": "raise RuntimeError('X86_V2')"})
    write_wheel(folder / "index", "numba", "0.68", {"numba/__init__.py": "import numpy"}, needs="numpy")
    monkeypatch.setattr(cpu, "CPU_INFO", tmp_path / "cpuinfo")
    cpu.CPU_INFO.write_text("processor\t: 0\nflags\t\t: fpu sse sse2 pni cx16 lahf_lm\n")
    environment.ensure(folder, {**WANTED, "numba": "0.68"})
    assert imports(folder, "frob, numba")


@pytest.mark.long
def test_a_rebuild_that_would_lose_a_library_changes_nothing(folder):
    add_own_package(folder / "venv/lib" / OUR_PYTHON / "site-packages", "extra", "extra/data")
    (folder / "venv/lib" / OUR_PYTHON / "site-packages/extra/__init__.py").write_text("damaged(")
    next(folder.glob("index/frob-*")).unlink()
    environment.ensure(folder, {**WANTED, "extra": "1"})
    assert imports(folder, "frob")
    assert not (folder / environment.STAGED).exists()


@pytest.mark.long
def test_python3_venv_is_installed_again_for_an_interpreter_that_is_gone(folder, tmp_path, monkeypatch):
    """A stand-in for apt-get makes ``ensurepip`` importable, as Debian's package does."""
    for link in folder.glob("venv/bin/python*"):
        link.unlink()
        link.symlink_to("/usr/bin/python3.0")
    tools, hiding = tmp_path / "tools", tmp_path / "hiding"
    tools.mkdir()
    hiding.write_text("import runpy, sys; sys.modules['ensurepip'] = None; del sys.argv[:3]\n"
                      "runpy.run_module(sys.argv[0], run_name='__main__')")  # fmt: skip
    programs = {
        "apt-get": f'echo "$*" >{tmp_path}/asked; rm {hiding}',
        "python3": f'[ "$2" = -m ] && [ -e {hiding} ] && set -- {hiding} "$@"\nexec {BASE_PYTHON} "$@"',
    }
    for name, text in programs.items():
        (tools / name).write_text(f"#!/bin/sh\n{text}\n")
        (tools / name).chmod(0o755)
    monkeypatch.setenv("PATH", f"{tools}:{os.environ['PATH']}:/usr/sbin")
    subprocess.run(packages.install_command(folder, [ROLE]), check=True)
    assert (tmp_path / "asked").read_text().endswith(" python3-venv\n")
    assert imports(folder, "frob")


@pytest.mark.long
async def test_a_library_that_no_longer_imports_is_named_and_then_replaced(folder, monkeypatch):
    site = folder / "venv/lib" / OUR_PYTHON / "site-packages"
    monkeypatch.syspath_prepend(site)
    monkeypatch.setenv("PYTHONPATH", sysconfig.get_path("purelib"))  # for what an archive brings along
    (site / "frob/__init__.py").write_text("raise ImportError('NumPy is too new')")
    installer = packages.PackageInstaller(folder, lambda: [ROLE], restart := Mock())
    task = asyncio.create_task(installer.run())
    try:
        await asyncio.to_thread(wait_until, lambda: "To install frob" in installer.advice(ROLE), "the advice")
        packages.permission_set(folder, is_allowed=True)
        await asyncio.to_thread(wait_until, lambda: restart.called, "a restart")
    finally:
        await end_task(task)
    assert imports(folder, "frob")


@pytest.mark.long
def test_an_agent_rebuilds_the_environment_of_another_python_despite_an_interruption(folder, tmp_path):
    old = give_to_another_python(folder / "venv")
    add_own_package(old, "word_filter", "word_filter.py")
    add_own_package(old, "compiled", "compiled.cpython-39-x86_64-linux-gnu.so")
    assert not imports(folder, "word_filter")
    (folder / "agent.zip").write_bytes(agent_archive())
    (folder / "state").mkdir()
    DesiredStore(folder / "state/desired.json").save({"mptcp.collector": Desired(1, {})})
    packages.permission_set(folder, is_allowed=True)
    log = tmp_path / "agent.log"

    def run_until(condition, what):
        options = "--device", "gw", "--portal", "none", "--state-dir", folder / "state"
        with log.open("w") as output:
            agent = subprocess.Popen(
                [folder / "venv/bin/python", "-m", "nfvportal.agent", *options],
                env={**os.environ, "PYTHONPATH": str(folder / "agent.zip")},
                cwd="/", stderr=output, start_new_session=True,
            )  # fmt: skip
        try:
            wait_until(condition, what)
        finally:
            os.killpg(agent.pid, signal.SIGKILL)
            agent.wait()

    run_until((folder / "venv.new/bin/python").exists, "the rebuild starts")
    assert (old / "word_filter.py").exists()
    run_until(lambda: "role mptcp.collector" in log.read_text().partition("restarting")[2], "the restart")
    assert imports(folder, "numba, numpy, word_filter")
    assert "No module named 'numpy'" in log.read_text().partition("restarting")[0]
    assert "No module named 'numpy'" not in log.read_text().partition("restarting")[2]
    assert "compiled was compiled for another Python" in (folder / packages.LOG).read_text()
    assert not old.exists()
