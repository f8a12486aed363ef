"""Kernels are compiled once, by one process, never older than their source, and cached outside the package."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from nfvportal.datapath.plane.jit import builds, cache, compiler, directory, progress
from nfvportal.datapath.plane.jit.kernels import Kernel, inlined
from nfvportal.datapath.plane.sources import source_digest
from tests import CHECKOUT
from tests.support.waiting import wait_until

SCALING = """
from apps.demo import constants
from nfvportal.datapath.plane.jit.kernels import inlined

@inlined
def scaled(value):
    return value * constants.FACTOR
"""
KERNELS = """
from typing import NamedTuple
from apps.demo.scaling import (
    scaled,
)
from nfvportal.datapath.plane.jit.kernels import compiled
from nfvportal.datapath.plane.memory import load64

class Pair(NamedTuple):
    one: int
    other: int

@compiled
def standalone(address: int) -> int:
    return scaled(load64(address))

@compiled
def of_pair(pair):
    return scaled(pair.one + pair.other)

def warm_up():
    of_pair(Pair(0, 0))
"""
# Prints the results, whether the standalone kernel was cached and needed numba, and whether the other was compiled.
CALLS = """
import ctypes, sys
from apps.demo import warming
was_cached, word = warming.standalone.path.exists(), ctypes.c_int64(7)
print(warming.standalone(ctypes.addressof(word)), was_cached, "numba" in sys.modules)
print(warming.of_pair(warming.Pair(3, 4)), "numba.cpython.unicode" in sys.modules)
"""


def install(folder):
    """Copy the pipeline and a small kernel set into a folder that is no checkout."""
    shutil.copytree(
        CHECKOUT / "nfvportal/datapath/plane",
        folder / "nfvportal/datapath/plane",
        ignore=shutil.ignore_patterns("__pycache__"),
    )
    shutil.copytree(CHECKOUT / "nfvportal/common", folder / "nfvportal/common")
    (folder / "apps/demo").mkdir(parents=True)
    for package in ("nfvportal", "nfvportal/datapath", "apps", "apps/demo"):
        (folder / package / "__init__.py").touch()
    for name, source in (("constants", "FACTOR = 2\n"), ("scaling", SCALING), ("warming", KERNELS)):
        (folder / f"apps/demo/{name}.py").write_text(source)
    return folder


def run(root, code, **variables):
    environment = {"PATH": os.environ["PATH"], "PYTHONPATH": str(root)} | {
        name: str(value) for name, value in variables.items()
    }
    done = subprocess.run(
        [sys.executable, "-P", "-c", code], env=environment, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
    return done.stdout.splitlines()


@pytest.mark.slow
@pytest.mark.long
def test_a_cache_serves_every_copy_of_the_same_sources_and_no_other(tmp_path):
    first, shared = install(tmp_path / "first"), tmp_path / "cache"
    assert run(first, CALLS, NFV_CACHE_DIR=shared) == ["14 False False", "14 False"]

    archive = shutil.make_archive(str(tmp_path / "agent"), "zip", install(tmp_path / "second"))
    assert run(archive, CALLS, NFV_CACHE_DIR=shared) == ["14 True False", "14 False"]

    for damaged in shared.glob("*.overload"):
        damaged.write_bytes(damaged.read_bytes()[:100])
    assert run(first, CALLS, NFV_CACHE_DIR=shared) == ["14 True False", "14 True"]

    (first / "apps/demo/constants.py").write_text("FACTOR = 30\n")  # imported indirectly
    assert run(first, CALLS, NFV_CACHE_DIR=shared) == ["210 False False", "210 False"]
    assert [
        path for path in first.rglob("*") if path.is_file() and path.suffix not in (".py", ".pyc", ".md")
    ] == []


def test_the_cache_directory_is_the_first_that_is_writable(tmp_path):
    package, blocked = install(tmp_path / "site-packages"), tmp_path / "file" / "below"
    blocked.parent.touch()
    show = "from nfvportal.datapath.plane.jit.directory import cache_directory; print(cache_directory())"
    variables = {
        name: tmp_path / name for name in ("NFV_CACHE_DIR", "NUMBA_CACHE_DIR", "XDG_CACHE_HOME", "HOME")
    }

    def chosen(root=package):
        return Path(run(root, show, TMPDIR=tmp_path, **variables)[0])

    assert chosen() == tmp_path / "NFV_CACHE_DIR"
    variables["NFV_CACHE_DIR"] = blocked
    assert chosen() == tmp_path / "NUMBA_CACHE_DIR/nfvportal"
    del variables["NUMBA_CACHE_DIR"]
    assert chosen(CHECKOUT) == CHECKOUT / "__pycache__/kernels"
    assert chosen() == tmp_path / "XDG_CACHE_HOME/nfvportal"
    del variables["XDG_CACHE_HOME"]
    assert chosen() == tmp_path / "HOME/.cache/nfvportal"
    variables["HOME"] = blocked
    temporary = tmp_path / f"nfvportal-kernels-{os.geteuid()}"
    assert chosen() == chosen() == temporary
    temporary.chmod(0o777)
    assert chosen() != temporary, "other users could put machine code there"


@pytest.fixture
def kernel_set(monkeypatch, tmp_path):
    """Return a function that writes the ``warm_up`` of the set ``toy_set``, whose cache is empty."""
    monkeypatch.setenv("NFV_CACHE_DIR", str(tmp_path / "cache"))
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(builds, "_started", {})
    directory.cache_directory.cache_clear()
    builds._digest.cache_clear()

    def write(body):
        (tmp_path / "toy_set.py").write_text(
            "import os, time\n"
            "from nfvportal.datapath.plane.jit import kernels, progress\n"
            "@kernels.compiled\ndef one(value): return 1\n"
            "@kernels.compiled\ndef two(value): return 2\n"
            "def warm_up():\n"
            f"    with open('{tmp_path}/runs', 'a') as runs: print(os.nice(0), file=runs)\n"
            f"    {body}\n"
        )

    yield write
    for process in builds._started.values():
        process.kill()
        process.wait()
    directory.cache_directory.cache_clear()


def test_one_background_process_builds_a_set_and_reports_progress(kernel_set, tmp_path):
    kernel_set(f"one(0)\n    while not os.path.exists('{tmp_path}/go'): time.sleep(0.02)")
    assert progress.progress_of("toy_set") is None
    assert not builds.is_ready("toy_set")
    wait_until(lambda: progress.progress_of("toy_set") == (1, 2), "one of two is compiled", within_s=120)
    second = builds._start("toy_set", 0)
    assert not builds.is_ready("toy_set")
    (tmp_path / "go").touch()
    assert second.wait() == 0
    assert builds.is_ready("toy_set")
    assert (tmp_path / "runs").read_text().split() == [str(max(os.nice(0), builds.BACKGROUND_NICENESS))]
    assert progress.progress_of("toy_set") is None


def test_no_build_starts_while_another_process_holds_the_lock(kernel_set):
    kernel_set("pass")
    with progress.locked("toy_set"):
        assert not builds.is_ready("toy_set")
    assert builds._started == {}


def test_a_failed_build_is_not_repeated_and_leaves_no_progress(kernel_set, tmp_path):
    kernel_set("os._exit(3)")
    wait_until(lambda: builds.is_ready("toy_set"), "callers no longer wait for the build", within_s=120)
    assert builds.is_ready("toy_set")
    assert len((tmp_path / "runs").read_text().split()) == 1
    assert progress.progress_of("toy_set") is None
    with pytest.raises(builds.BuildError, match="toy_set failed with exit code 3"):
        builds.wait_until_ready("toy_set")


def test_only_the_newest_versions_of_a_kernel_stay(kernel_set):
    other = cache.cache_path("toy_set.other", "0", ".code")
    paths = [cache.cache_path("toy_set.one", str(version), ".code") for version in range(7)]
    for age, path in enumerate([other, *paths]):
        cache.store(path, b"")
        os.utime(path, (age, age))
    assert set(other.parent.iterdir()) == {other, *paths[-cache.VERSIONS_MAX :]}


def test_the_key_of_a_plugin_covers_the_files_of_its_own_package(tmp_path):
    digests = []
    for number, factor in enumerate((2, 2, 3)):
        package = tmp_path / str(number) / "some_plugin"
        package.mkdir(parents=True)
        (package / "constants.py").write_text(f"FACTOR = {factor}\n")
        (package / "kernels.py").write_text(
            "from typing import Any\nfrom some_plugin.constants import FACTOR\n"
        )
        digests.append(source_digest(str(package / "kernels.py")))
    assert digests[0] == digests[1] != digests[2]


@pytest.mark.slow
def test_a_kernel_is_not_inlined_because_an_inlined_function_needs_it_first():
    """That is the order after an update that has changed only the caller."""
    callee = Kernel(lambda value: value + 1)
    callee.is_standalone = True
    between = inlined(lambda value: callee(value))
    compiler.compile_standalone(compiler.standalone_dispatcher(lambda value: between(value)), [int])
    (result,) = callee.dispatcher.overloads.values()
    assert "alwaysinline" not in result.library.get_llvm_str()
