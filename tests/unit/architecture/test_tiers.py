"""CI runs every test function in exactly one of its three tiers, unless it needs a virtual machine."""

import ast
import json
import os
import re
import subprocess
import sys
from collections import defaultdict
from itertools import combinations

import pytest

from tests import CHECKOUT

TIERS = dict(
    re.findall(
        r"^(TEST|INTEGRATION|SCENARIOS)='(.+)'$", (CHECKOUT / "tests/run.sh").read_text(), re.MULTILINE
    )
)
COLLECTOR = """
import json, sys, pytest

class Collector:
    def pytest_collection_finish(self, session):
        found = {}
        for item in session.items:
            # make test looks for smoke tests only there.
            is_astray = item.get_closest_marker("smoke") and not item.nodeid.startswith("tests/system/demo/")
            if not (item.get_closest_marker("skip") or is_astray):
                is_skipped = any(mark.args[0] for mark in item.iter_markers("skipif"))
                name = f"{item.nodeid.partition('::')[0]}::{item.originalname}"
                found[name] = found.get(name, False) or not is_skipped
        with open(sys.argv[1], "w") as file:
            json.dump(found, file)

sys.exit(pytest.main(["--collect-only", "-qq", "-m", *sys.argv[2:]], [Collector()]))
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
    """Return each function that a tier or ``vm`` selects, and whether it has a case that is not skipped here."""
    expression = " or ".join(f"({each})" for each in (*TIERS.values(), "vm"))
    environment = {
        name: value for name, value in os.environ.items() if not name.startswith(("PYTEST_", "DJANGO_"))
    }
    done = subprocess.run(
        [sys.executable, "-c", COLLECTOR, output, expression, *files],
        cwd=root, env=environment | {"HYPOTHESIS_PROFILE": profile}, capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert done.returncode == 0, done.stdout + done.stderr
    return json.loads(output.read_text())


def left_out(root, output):
    """Return the functions that CI never runs, each with the reason. A ``skipif`` may only depend on the machine."""
    functions = defined(root)
    names = [name for name, _ in functions]
    usual = collected(root, "suite", output)
    with_skips = {name.partition("::")[0] for name, runs in usual.items() if not runs}
    long = collected(root, "search", output, sorted(with_skips)) if with_skips else {}
    reasons = {name: "in no tier" for name in names if name not in usual}
    reasons |= {name: "only in make test-long" for name, runs in long.items() if runs and not usual.get(name)}
    reasons |= {name: "always skipped" for name, node in functions if is_always_skipped(node)}
    return reasons | {name: "defined twice" for name in names if names.count(name) > 1}


@pytest.mark.slow
def test_every_test_function_is_in_a_tier(tmp_path):
    assert left_out(CHECKOUT, tmp_path / "collected.json") == {}


@pytest.mark.slow
def test_each_way_to_leave_a_test_out_is_found(tmp_path):
    (tmp_path / "tests").mkdir()
    (tmp_path / "tests/misnamed.py").write_text("def test_unseen(): ...")
    (tmp_path / "tests/test_some.py").write_text("""
import os, pytest
def test_usual(): ...
@pytest.mark.slow
def test_integration(): ...
@pytest.mark.smoke
def test_astray(): ...
@pytest.mark.scenario
def test_scenario(): ...
@pytest.mark.vm
def test_vm(): ...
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
        "tests/test_some.py::test_astray": "in no tier",
        "tests/test_some.py::test_off": "always skipped",
        "tests/test_some.py::test_never": "always skipped",
        "tests/test_some.py::test_gives_up": "always skipped",
        "tests/test_some.py::test_no_case": "in no tier",
        "tests/test_some.py::test_long": "only in make test-long",
        "tests/test_some.py::test_twice": "defined twice",
    }


def test_any_marks_select_exactly_one_tier():
    def tiers_of(*marks):
        return [
            name
            for name, each in TIERS.items()
            if eval(each, {}, defaultdict(bool, dict.fromkeys(marks, True)))
        ]

    costs = ("slow", "lab", "browser", "timed")
    for marks in (each for count in range(len(costs) + 1) for each in combinations(costs, count)):
        assert tiers_of(*marks) == ["INTEGRATION" if marks else "TEST"]
        assert tiers_of(*marks, "smoke") == ["TEST"]
        for late in ("scenario", "background", "services"):
            assert tiers_of(*marks, late) == ["SCENARIOS"]
        assert tiers_of(*marks, "vm") == tiers_of(*marks, "vm", "scenario") == []


def test_ci_runs_the_timed_and_the_other_tests_of_every_tier():
    targets = re.findall(r"^make (\S+)$", (CHECKOUT / ".ci/run").read_text(), re.MULTILINE)
    commands = subprocess.check_output(["make", "--dry-run", *targets], cwd=CHECKOUT, text=True)
    assert re.findall(r"tests/run.sh (\w+)", commands) == ["test", "integration", "scenarios"]
    for name in TIERS:
        steps = (CHECKOUT / "tests/run.sh").read_text().partition(f"\n{name.lower()})")[2].partition(";;")[0]
        others = [("start_background", " and background")]
        others += [("run_untimed", " and scenario"), ("run_untimed", " and services")]
        expected = [("start_timed", ""), *(others if name == "SCENARIOS" else [("run_untimed", "")])]
        assert re.findall(rf'(\w+) \w+ "\${name}([^"]*)"', steps) == expected
