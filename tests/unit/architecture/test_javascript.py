"""The checks of new JavaScript files, with the real Biome and tsc and without Node."""

import pytest

from tests import CHECKOUT
from tools.javascript.__main__ import UNCHECKED, main, scripts

OLD = "export function label(value) { debugger; return String(value.missing == 1); }"
GOOD = """
import { label } from "./old.js";
/** @param {number} count */
export function show(count) { document.title = label(count); }
"""


@pytest.fixture
def check(tmp_path, monkeypatch, capsys):
    """Return a function that checks one new file next to an exempt one, and returns the exit code and output."""

    def run(name, text):
        for path, content in ((tmp_path / "static/old.js", OLD), (tmp_path / name, text)):
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(content)
        monkeypatch.setenv("PATH", "")
        return main(tmp_path, {"static/old.js"}), capsys.readouterr().out

    return run


def test_a_new_file_may_import_an_exempt_one(check):
    assert check("static/new.js", GOOD) == (0, "JavaScript files: 1 linted, 1 type-checked, 1 exempt.\n")


def test_a_test_file_needs_no_types(check):
    assert check("tests/new.js", "export const twice = (value) => 2 * value;")[0] == 0


@pytest.mark.parametrize(
    ("name", "text", "message"),
    [
        ("static/new.js", GOOD + "const unused = 1;", "noUnusedVariables"),
        ("tests/new.js", "misspelt();", "noUndeclaredVariables"),
        ("static/new.js", GOOD + 'show("1");', "not assignable to parameter of type 'number'"),
        ("static/new.js", GOOD.replace("label", "title"), "has no exported member 'title'"),
        (
            "examples/app/static/new.mjs",
            "export const twice = (value) => 2 * value;",
            "implicitly has an 'any'",
        ),
    ],
    ids=["warning", "undeclared", "type", "import", "unannotated"],
)
def test_a_fault_in_a_new_file_fails(check, name, text, message):
    code, output = check(name, text)
    assert code == 1
    assert name in output
    assert message in output


def test_every_exempt_file_exists():
    assert UNCHECKED - set(scripts(CHECKOUT)) == set(), "remove these from tools/javascript/unchecked.txt"
