"""``make test-long`` runs every test function once, unless it is in ``tests/external``. CI leaves out two parts."""

import ast
import json
import os
import re
import subprocess
import sys

import pytest

from tests import CHECKOUT
from tests.support.scheduling import CI_PARTS, PARTS

COLLECTOR = """
import json, sys, pytest
from tests.support.scheduling import PARTS, part_of

class Collector:
    def pytest_collection_finish(self, session):
        found = {}
        for item in session.items:
            if part_of(item) in (*PARTS, "external") and not item.get_closest_marker("skip"):
                is_skipped = any(mark.args[0] for mark in item.iter_markers("skipif"))
                name = f"{item.nodeid.partition('::')[0]}::{item.originalname}"
                found[name] = found.get(name, False) or not is_skipped
        with open(sys.argv[1], "w") as file:
            json.dump(found, file)

sys.exit(pytest.main(["--collect-only", "-qq", "-o", "norecursedirs=", *sys.argv[2:]], [Collector()]))
"""


def defined(root):
    """Return every test function in the source, also those that pytest cannot find, as (name, syntax tree)."""
    found = []
    for path in (root / "tests").rglob("*.py"):
        body = ast.parse(path.read_text()).body
        for node in [*body, *(each for one in body if isinstance(one, ast.ClassDef) for each in one.body)]:
            if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef) and node.name.startswith("test_"):
                found.append((f"{path.relative_to(root)}::{node.name}", node))
    return found


def is_always_skipped(function):
    lines = map(ast.unparse, [*function.decorator_list, *function.body])
    return any(re.match(r"pytest\.(skip\(|mark\.skip\b|mark\.skipif\(True\b)", line) for line in lines)


def collected(root, profile, output, files=()):
    """Return each function that pytest finds in a known folder, and whether it has a case that is not skipped here."""
    environment = {
        name: value for name, value in os.environ.items() if not name.startswith(("PYTEST_", "DJANGO_"))
    }
    done = subprocess.run(
        [sys.executable, "-c", COLLECTOR, output, *files],
        cwd=root, env=environment | {"HYPOTHESIS_PROFILE": profile, "PYTHONPATH": str(CHECKOUT)},
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert done.returncode == 0, done.stdout + done.stderr
    return json.loads(output.read_text())


def left_out(root, output):
    """Return the functions that no tier runs, each with the reason. A ``skipif`` may only depend on the machine."""
    functions = defined(root)
    names = [name for name, _ in functions]
    usual = collected(root, "suite", output)
    with_skips = {name.partition("::")[0] for name, runs in usual.items() if not runs}
    long = collected(root, "search", output, sorted(with_skips)) if with_skips else {}
    reasons = {name: "in no tier" for name in names if name not in usual}
    reasons |= {name: "skipped by its profile" for name, runs in long.items() if runs and not usual.get(name)}
    reasons |= {name: "always skipped" for name, node in functions if is_always_skipped(node)}
    return reasons | {name: "defined twice" for name in names if names.count(name) > 1}


@pytest.mark.slow
@pytest.mark.long
def test_every_test_function_is_in_a_tier(tmp_path):
    assert left_out(CHECKOUT, tmp_path / "collected.json") == {}


@pytest.mark.slow
def test_each_way_to_leave_a_test_out_is_found(tmp_path):
    for folder in ("unit", "device", "system", "external", "astray"):
        (tmp_path / "tests" / folder).mkdir(parents=True)
        (tmp_path / "tests" / folder / f"test_{folder}.py").write_text("def test_it(): ...")
    (tmp_path / "tests/misnamed.py").write_text("def test_unseen(): ...")
    (tmp_path / "tests/unit/test_some.py").write_text("""
import os, pytest
def test_usual(): ...
@pytest.mark.slow
def test_slow(): ...
@pytest.mark.skipif(not os.path.exists("absent"), reason="this machine lacks a program")
def test_elsewhere(): ...
@pytest.mark.skip
def test_off(): ...
@pytest.mark.skipif(True, reason="later")
def test_never(): ...
def test_gives_up(): pytest.skip("later")
@pytest.mark.parametrize("case", [])
def test_no_case(case): ...
@pytest.mark.skipif(os.environ["HYPOTHESIS_PROFILE"] != "search", reason="slow")
def test_long(): ...
def test_twice(): ...
def test_twice(): ...
""")
    assert left_out(tmp_path, tmp_path / "collected.json") == {
        "tests/misnamed.py::test_unseen": "in no tier",
        "tests/astray/test_astray.py::test_it": "in no tier",
        "tests/unit/test_some.py::test_off": "always skipped",
        "tests/unit/test_some.py::test_never": "always skipped",
        "tests/unit/test_some.py::test_gives_up": "always skipped",
        "tests/unit/test_some.py::test_no_case": "in no tier",
        "tests/unit/test_some.py::test_long": "skipped by its profile",
        "tests/unit/test_some.py::test_twice": "defined twice",
    }


def parts_run_by(*targets):
    commands = subprocess.check_output(["make", "--dry-run", *targets], cwd=CHECKOUT, text=True)
    script = (CHECKOUT / "tests/run.sh").read_text()
    tiers = re.findall(r"tests/run.sh (\w+)", commands)
    steps = "".join(script.partition(f"\n{tier})")[2].partition(";;")[0] for tier in tiers)
    return sorted(re.findall(r"--part (\w+)", steps))


def test_ci_and_the_tiers_run_each_of_their_parts_once():
    targets = re.findall(r"^make (\S+)$", (CHECKOUT / ".ci/run").read_text(), re.MULTILINE)
    assert targets[0] == "test"
    assert parts_run_by(*targets) == sorted(CI_PARTS)
    assert parts_run_by("test", "test-integration", "test-scenarios", "test-rest") == sorted(PARTS)


def files_matching(pattern, folder="tests"):
    paths = (CHECKOUT / folder).rglob("*.py")
    return {str(path.relative_to(CHECKOUT)) for path in paths if re.search(pattern, path.read_text())}


def test_nothing_imports_a_test_module():
    assert files_matching(r"(?:from|import) tests\.(?:\S*\.|\S+ import )(?:test_|conftest)") == set()


def test_folders_have_only_what_they_promise():
    portals = r"from tests\.bed\.(?:portal|agents) import"
    assert files_matching(portals, "tests/unit") | files_matching(portals, "tests/device") == set()
    assert files_matching(r"@in_namespace\n", "tests/unit") == set()


def test_one_launcher_starts_all_portals():
    assert files_matching(r'"up", "--(?:port|host|lab|no-lab)') == {"tests/bed/portal.py"}


def test_the_scenario_in_the_guide_is_one_that_runs():
    (shown,) = re.findall(r"```python\n(.*?)```", (CHECKOUT / "CONTRIBUTING.md").read_text(), re.DOTALL)
    assert shown in (CHECKOUT / "tests/system/internet/test_example.py").read_text()
