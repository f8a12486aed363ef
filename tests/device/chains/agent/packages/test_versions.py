"""Which version of a package or manifest a server runs, while others are installed."""

import os
import sys
from pathlib import Path

import pytest

from apps.chains.agent.hosts.packages import probe
from apps.chains.agent.hosts.programs.installed import device_manifests, manifest_named
from apps.chains.agent.server.health import nf_health
from apps.chains.agent.server.installed_types import InstalledType
from apps.chains.agent.server.versions import remove_unused, with_versions
from apps.chains.engine.packages.loading import action_profile
from apps.chains.formats.device_spec import NfSpec
from apps.chains.formats.plan_json import profile_to_json
from nfvportal.common.errors import InvalidInputError
from nfvportal.sdk.nf import Profile
from tests.unit.chains.agent.packages.package_bench import GOOD, Bench

CODE = """
from nfvportal.sdk.nf import NetworkFunction, Profile, Verdict
class Guard(NetworkFunction):
    profile = Profile(drops={drops})
    def process(self, packet):
        return Verdict.DROP if {drops} else Verdict.PASS
"""


@pytest.fixture
def install(tmp_path, monkeypatch):
    (site := tmp_path / "site/guard").mkdir(parents=True)
    (info := site.with_name("guard.dist-info")).mkdir()
    (info / "entry_points.txt").write_text("[nfvportal.nfs]\nguard = guard.nf:Guard\n")
    (site / "__init__.py").touch()
    path = os.pathsep.join([probe.child_environment()["PYTHONPATH"], str(site.parent)])
    monkeypatch.setattr(probe, "child_environment", lambda: {**os.environ, "PYTHONPATH": path})
    monkeypatch.setattr(sys, "path", [*sys.path, str(site.parent)])

    def write(version, code):
        (info / "METADATA").write_text(f"Metadata-Version: 2.1\nName: guard\nVersion: {version}\n")
        (site / "nf.py").write_text(code)

    return write


def planned(drops, *epochs):
    profile = profile_to_json(action_profile(Profile(drops=drops)))
    indexes = dict.fromkeys(map(str, epochs), 0)
    return [
        {"instance": "web/guard", "type": "guard", "path": 1, "is_plugin": True, "indexes": indexes}
        | {"profile": profile, "may_drop": drops}
    ]


def passes(row):
    bench = Bench(NfSpec("web/guard", "guard", {}, 1, {1: 0}, may_drop=row["may_drop"], code=row["code"]))
    try:
        return bench.run(GOOD) == [GOOD] and not bench.told("nf_failed")
    finally:
        bench.host.close()


def test_a_new_version_starts_only_with_a_deployment_that_was_planned_for_it(install, tmp_path):
    copies = tmp_path / "copies"
    install("1.0", CODE.format(drops=False))
    first = with_versions(planned(False, 1), [], copies)

    install("1.1", "import a_missing_library")
    assert with_versions(planned(False, 1), first, copies) == first
    assert passes(first[0])
    broken = InstalledType("guard", "package", error="no module")
    assert "keeps running guard 1.0" in nf_health(first, {}, [broken])["web/guard"]["update"]
    with pytest.raises(InvalidInputError, match=r"web/guard did not start: .*a_missing_library"):
        with_versions(planned(False, 1, 2), first, copies)

    install("2.0", CODE.format(drops=True))
    with pytest.raises(InvalidInputError, match=r"another action profile than guard 2\.0 declares"):
        with_versions(planned(False, 1, 3), first, copies)
    old, new = with_versions(planned(True, 1, 4), first, copies)
    assert old == first[0]
    assert (new["source"], list(new["indexes"]), passes(old), passes(new)) == (
        "guard 2.0",
        ["4"],
        True,
        False,
    )
    assert with_versions(planned(True, 4), [old, new], copies) == [new]
    remove_unused([new], copies)
    assert list(copies.iterdir()) == [Path(new["code"])]


def test_an_agent_without_a_record_keeps_its_chains_and_reports_an_outdated_plan(install, tmp_path):
    install("2.0", CODE.format(drops=True))
    rows = with_versions(planned(False, 1), None, tmp_path / "copies")
    assert "plan the chain again" in nf_health(rows, {}, [])["web/guard"]["update"]


def test_a_deployment_keeps_its_manifest(tmp_path, monkeypatch):
    monkeypatch.setenv("NFV_PROGRAMS_FOLDER", str(tmp_path))
    (tmp_path / "guard.yml").write_text("extends: ngrep\ntype: guard\nversion: '1'\n")
    nfs = [planned(False, 1)[0] | {"profile": profile_to_json(device_manifests()["guard"].nf_type.profile)}]
    (first,) = with_versions(nfs, [], tmp_path / "copies")
    (tmp_path / "guard.yml").write_text("broken")
    (again,) = with_versions(nfs, [first], tmp_path / "copies")
    assert (again["source"], manifest_named("guard", again["code"]).version) == ("guard.yml 1", "1")
