"""The test runner's groups, which fail silently if pytest-xdist does not suit the version of pytest."""

import subprocess
import sys

import pytest

from nfvportal.supervise.setup import CHECKOUT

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
