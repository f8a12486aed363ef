"""The test runner's groups, which fail silently if pytest-xdist does not suit the version of pytest."""

import os
import subprocess
import sys

import pytest

from nfvportal.server.setup import CHECKOUT
from tests.support.costs import read_costs
from tests.support.scheduling import PORTALS_AT_ONCE

TESTS = """
import pathlib, pytest

@pytest.mark.parametrize("group", [pytest.param(name, marks=pytest.mark.xdist_group(name)) for name in "ab"])
def test_it(group, worker_id):
    pathlib.Path(__file__).with_name(f"{group}-{worker_id}.ran").touch()
"""


@pytest.mark.slow
def test_each_group_has_one_worker_across_files(tmp_path):
    for name in ("test_one.py", "test_two.py"):
        (tmp_path / name).write_text(TESTS)
    options = "--disable-plugin-autoload -p xdist -p tests.support.scheduling -n 2 --dist loadgroup"
    subprocess.run([sys.executable, "-m", "pytest", *options.split(), tmp_path], cwd=CHECKOUT, check=True)
    assert sorted(path.name[0] for path in tmp_path.glob("*.ran")) == ["a", "b"]


NOTING = """
import pathlib, subprocess, sys, pytest

@pytest.fixture(scope="module")
def busy():
    subprocess.run([sys.executable, "-Sc", "import time\\nwhile time.process_time() < 0.1: pass"])

def test_it(busy, worker_id):
    pathlib.Path(__file__).with_suffix(f".{worker_id}").touch()
"""


@pytest.mark.slow
def test_a_folder_of_scenarios_has_one_worker_portals_are_limited_and_costs_are_recorded(tmp_path):
    folders = ["system/shared"] * 2 + ["system"] * (PORTALS_AT_ONCE + 1) + ["unit", "timing"]
    for number, folder in enumerate(folders):
        (tmp_path / "tests" / folder).mkdir(parents=True, exist_ok=True)
        (tmp_path / "tests" / folder / f"test_{number}.py").write_text(NOTING)
    options = "--disable-plugin-autoload -p xdist -p tests.support.scheduling -p tests.support.costs"
    options += f" --costs=costs --part system --part fast -n {PORTALS_AT_ONCE + 1} --dist loadgroup"
    environment = os.environ | {"PYTHONPATH": str(CHECKOUT)}
    subprocess.run(
        [sys.executable, "-m", "pytest", *options.split()], cwd=tmp_path, env=environment, check=True
    )

    def workers(folder):
        return {path.suffix for path in (tmp_path / "tests" / folder).rglob("*.gw?")}

    assert [len(workers(each)) for each in ("system/shared", "system", "timing")] == [1, PORTALS_AT_ONCE, 0]
    for kind in ("file", "fixture"):
        _, cpu_s = read_costs(tmp_path / "costs", kind)
        assert len(cpu_s) == len(folders) - 1
        assert min(cpu_s.values()) >= 0.05, "a child's CPU time counts"
