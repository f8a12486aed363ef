"""The module paths of release 0.11.0 keep working, and we no longer use those that have moved."""

import io
import re
import subprocess
import sys
import zipfile
from importlib import import_module
from importlib.util import find_spec

import pytest

from nfvportal.aliases import current_name
from nfvportal.portal.fleet.agent_archive import agent_archive
from tests import CHECKOUT

pytestmark = pytest.mark.slow


def output_of(*argv, cwd=CHECKOUT):
    return subprocess.run(argv, cwd=cwd, text=True, stdout=subprocess.PIPE, check=True).stdout


def modules_in(*listing):
    files = output_of("git", *listing, "nfvportal", "apps").split()
    return [each[:-3].replace("/", ".").removesuffix(".__init__") for each in files if each.endswith(".py")]


def test_each_former_path_yields_todays_module():
    before, after = (modules_in("ls-tree", "-r", "--name-only", each) for each in ("2019441", "9164936d"))
    former = set(before) - set(after)
    assert len(former) > 400
    for name in sorted(former):
        module = import_module(current_name(name))
        package, _, last = name.rpartition(".")
        assert getattr(__import__(package, fromlist=[last]), last) is module
        assert import_module(name) is module
        assert module.__spec__.name == current_name(name) != name


def test_no_alias_hides_a_module_or_invents_one():
    assert [name for name in modules_in("ls-files") if current_name(name) != name] == []
    assert find_spec("nfvportal.inventory.missing") is None


@pytest.mark.parametrize("name", ["nfvportal.supervise.web", "nfvportal.plane.jit"])
def test_a_former_path_runs_as_a_program(name):
    assert output_of(sys.executable, "-m", name, "--help").startswith("usage:")


def test_source_manual_and_examples_use_todays_paths():
    places = "nfvportal", "apps", "docs", "examples", "templates", "tools"
    tables = ":!nfvportal/aliases.py", ":!docs/reference/module-paths.md"
    text = output_of("git", "grep", "-hIE", r"(nfvportal|apps)\.", "--", *places, *tables)
    names = set(re.findall(r"(?<![\w./-])(?:nfvportal|apps)(?:\.\w+)+", text))
    assert {name for name in names if current_name(name) != name} == set()


def test_the_agents_archive_has_the_aliases_and_no_portal_code(tmp_path):
    with zipfile.ZipFile(io.BytesIO(agent_archive())) as archive:
        names = archive.namelist()
        assert [name for name in names if re.search(rb"(?m)^from django", archive.read(name))] == []
    assert [name for name in names if re.match("nfvportal/(portal|server|environment)/", name)] == []
    assert "nfvportal/agent/guard.py" in names
    (tmp_path / "agent.zip").write_bytes(agent_archive())
    code = "import sys; sys.path.insert(0, 'agent.zip'); from nfvportal.lib import errors; print(errors.__file__)"
    assert "agent.zip/nfvportal/common/errors.py" in output_of(sys.executable, "-c", code, cwd=tmp_path)
