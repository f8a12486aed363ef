"""``nfvportal nf`` as the author of an NF uses it."""

import json
import subprocess

import pytest

from tests import CHECKOUT
from tests.support.nf_packages import BROKEN, FAULTY, Environment, write_distribution
from tests.system.package.installation import clean_environment


@pytest.fixture
def environment(tmp_path):
    return Environment(tmp_path / "venv")


@pytest.fixture
def nf(environment, tmp_path):
    def run(*arguments, code=0):
        command = [environment.command, "nf", *arguments]
        done = subprocess.run(command, cwd=tmp_path, env=clean_environment(), capture_output=True, text=True)
        assert done.returncode == code, done.stdout + done.stderr
        return done.stdout + done.stderr

    return run


def test_a_new_package_installs_and_passes_its_tests(nf, environment, tmp_path):
    nf("new", "word-filter")
    assert "is not empty" in nf("new", "word-filter", code=1)
    assert "already exists" in nf("new", "firewall", code=1)
    assert "no package in" in nf("check", "word-filter", code=1)
    environment.install(tmp_path / "word-filter")
    variables = clean_environment() | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    subprocess.run(
        [environment.python, "-m", "pytest", "-q"], cwd=tmp_path / "word-filter", env=variables, check=True
    )
    (tmp_path / "params.yml").write_text("text: E\n")
    capture = CHECKOUT / "tests/system/package/split-2-subflows.pcap"
    report = json.loads(nf("check", "word-filter", "--params", "params.yml", "--pcap", capture, "--json"))
    assert report["totals"]["dropped"] > 0


def test_the_list_says_why_a_type_did_not_load(nf, environment):
    write_distribution(environment.packages, BROKEN | {"filter": FAULTY["filter"], "cache": FAULTY["filter"]})
    errors = {row["name"]: row["error"] for row in json.loads(nf("list", "--json"))}
    assert errors["filter"] == errors["firewall"] == ""
    assert "a_missing_library" in errors["no_import"]
    assert "status 7" in errors["import_crash"]
    assert "must name a subclass" in errors["no_class"]
    assert "already exists" in errors["cache"]


@pytest.mark.parametrize(
    ("fault", "texts"),
    [("crash", ["signal 9"]), ("hang", ["it hangs", "in misbehave"]), ("write", ["writes dst_port"])],
)
def test_a_check_survives_and_names_a_fault(nf, environment, fault, texts):
    write_distribution(environment.packages, FAULTY)
    output = nf("check", "filter", "--params", json.dumps({"fault": fault}), "--packets", "500", code=1)
    assert all(text in output for text in texts), output


def test_a_manifest_is_validated(nf, tmp_path):
    (tmp_path / "mine.yaml").write_text("extends: ngrep\ntype: mine\n")
    assert "passed" in nf("check", "mine.yaml")
    (tmp_path / "mine.yaml").write_text("extends: ngrep\ntype: mine\nattachment: sideways\n")
    assert "attachment" in nf("check", "mine.yaml", code=1)
