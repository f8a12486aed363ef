"""Functions stay small enough to read."""

import ast
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests import CHECKOUT

# Statements, not lines: a limit on lines rewards packed code.
MAX_STATEMENTS = 65
FORBIDDEN_NAMES = {"utils", "helpers", "common", "core", "manager", "misc"}


def _sources() -> Iterator[Path]:
    for top in ("nfvportal", "apps", "tests"):
        for path in sorted((CHECKOUT / top).rglob("*.py")):
            if "migrations" not in path.parts:
                yield path


@pytest.mark.slow
def test_functions_are_short() -> None:
    long = {
        f"{path.relative_to(CHECKOUT)}:{node.name}": count
        for path in _sources()
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
        and (count := sum(isinstance(each, ast.stmt) for each in ast.walk(node))) > MAX_STATEMENTS
    }
    assert long == {}


def test_no_file_without_a_subject() -> None:
    vague = [
        str(path.relative_to(CHECKOUT))
        for path in _sources()
        if FORBIDDEN_NAMES & {path.stem, *path.relative_to(CHECKOUT).parent.parts[2:]}
        and "tests/unit/nfvportal/common" not in str(path)  # named after its package
    ]
    assert vague == []


def test_library_stays_small() -> None:
    modules = [path for path in (CHECKOUT / "nfvportal/common").glob("*.py") if path.name != "__init__.py"]
    assert len(modules) <= 10
