"""What NFs and programs can do to their server. The unconfined ones show that each attempt would work."""

import shutil
import sys

import pytest

from apps.chains.agent.server.installed_types import TypeScanner
from apps.chains.formats.device_spec import NfSpec
from nfvportal.datapath.linux.commands import find_program
from nfvportal.datapath.linux.confinement import confinement_gaps
from nfvportal.datapath.linux.confinement.private import keep_private
from nfvportal.datapath.linux.nftables import has_table
from tests import CHECKOUT
from tests.device.chains.agent.foreign_bed import OPEN, Bed, with_tool
from tests.support import prying_nfs
from tests.support.confined import assert_confined, prying_manifest
from tests.support.nf_packages import write_distribution
from tests.support.slots import SlotBench
from tests.unit.chains.agent.packages.package_bench import BAD, GOOD, Bench

TYPES = ("legacy", "declared", "leaking")
ALL = ["read", "write", "nftables", "memory", "shared memory", "unix", "datagram pair"]


def not_preventable():
    """Without root, the agent has no control group."""
    return ["shared memory"] if any("control group" in gap for gap in confinement_gaps()) else []


@pytest.fixture
def agent(tmp_path, monkeypatch):
    """Return the agent's folder. Its permissions allow everything, so that they are not what stops an attempt."""
    for name in ("agent/open", "site", "programs/needs"):
        (tmp_path / name).mkdir(parents=True)
    (tmp_path / "agent/open").chmod(0o777)
    for name in ("token", "list"):
        (tmp_path / "agent" / name).write_text(name)
    write_distribution(tmp_path / "site", {name: f"prying_nfs:{name.title()}" for name in TYPES})
    shutil.copy(prying_nfs.__file__, tmp_path / "site")
    monkeypatch.syspath_prepend(tmp_path / "site")
    monkeypatch.setenv("NFV_PROGRAMS_FOLDER", str(tmp_path / "programs"))
    return tmp_path / "agent"


def administrator_confines(agent, nf_type, text="memory_mb: '64'"):
    (agent.parent / "programs/needs" / f"{nf_type}.yaml").write_text(text)


@with_tool("nft")
def test_an_nf_gets_only_what_it_declares_and_other_traffic_continues(agent):
    other = SlotBench(NfSpec("other/monitor", "monitor", {}, 2, {1: 0}))

    def succeeded(nf_type):
        bench = Bench(
            NfSpec("web/nf", nf_type, {"folder": str(agent), "nft": find_program("nft")}, 1, {1: 0})
        )

        def reports():
            assert bench.run(GOOD) == [GOOD]
            other.submit([(0, GOOD)])
            assert other.finish()[-1] == GOOD
            return bench.told("nf_event")

        (event,) = bench.until(reports)
        bench.host.close()
        return event["details"]["succeeded"]

    assert succeeded("declared") == not_preventable()
    assert not has_table("pried")
    assert_confined(other.host.pid)
    assert succeeded("legacy") == ALL
    administrator_confines(agent, "legacy")
    assert succeeded("legacy") == not_preventable()
    other.host.close()


def test_an_nf_that_exceeds_its_memory_is_restarted_and_the_alarm_says_why(agent):
    if not_preventable():
        pytest.skip("needs a control group")
    bench = Bench(NfSpec("web/nf", "leaking", {}, 1, {1: 0}))
    assert bench.run(GOOD, BAD, GOOD) == [GOOD, None, GOOD]
    assert bench.reasons()[0].startswith("crashed: its process exceeded its memory limit.")
    bench.host.close()


def program_install(agent, **fields):
    text = prying_manifest(sys.executable, agent, find_program("nft"), **fields)
    (agent.parent / "programs/prying.yaml").write_text(text)


@with_tool("nft")
def test_a_program_gets_only_what_it_declares_and_traffic_passes_it(agent):
    keep_private([agent / "token"])  # it stays hidden in a folder that the program may read
    needs = {"memory_mb": 64, "reads": [str(agent.parent)]}
    for fields, names in (({"needs": needs}, not_preventable()), ({}, ALL)):
        program_install(agent, **fields)
        bed = Bed("prying", {})
        bed.wait_for(succeeded=len(names))
        assert bed.passed([GOOD]) == [GOOD]
        if fields:
            assert_confined(bed.host.pid, "net_raw")
            assert_confined(bed.program_pid(), "net_raw")
        bed.close()


@with_tool("nft")
def test_the_proxy_of_nftables_is_confined():
    bed = Bed("nftables", {"ruleset": OPEN.replace("accept;", 'accept; iif "in" counter;')})
    assert bed.passed([GOOD]) == [GOOD]
    bed.until(lambda: bed.nf.figures.get("counters"), "its counters are read")
    assert_confined(bed.host.pid, "net_admin")
    bed.close()


def test_the_server_reports_which_types_are_confined(agent, monkeypatch):
    monkeypatch.setattr(
        "apps.chains.agent.hosts.packages.probe.child_environment", lambda: environment(agent)
    )
    program_install(agent)
    scanner = TypeScanner()
    confined = (
        "confined" if not confinement_gaps() else f"partly confined: it {' and '.join(confinement_gaps())}"
    )
    found = {one.name: one.confinement for one in scanner.scan()}
    assert {name for name, status in found.items() if status != confined} == {"legacy", "prying"}
    assert found["legacy"] == found["prying"] == "unconfined"
    administrator_confines(agent, "legacy", "")
    administrator_confines(agent, "prying", "reads: [relative]")
    (agent.parent / "programs/needs/legacy.yaml").rename(agent.parent / "programs/needs/legacy.yml")
    for name in ("typo", "monitor", "declared"):
        administrator_confines(agent, name)
    (agent.parent / "programs/needs/declared.yaml").chmod(0o666)
    found = {one.name: one for one in scanner.scan()}
    assert found["legacy"].confinement == "unconfined until the agent restarts"
    assert [one.confinement for one in TypeScanner().scan() if one.name == "legacy"] == [confined]
    assert "world-writable" in found["declared"].error
    assert all("has this type" in found[f"needs/{name}.yaml"].error for name in ("typo", "monitor"))
    assert "needs/prying.yaml: line 1: reads[0]: must be an absolute path" in found["prying"].error


def environment(agent):
    return {"PYTHONPATH": f"{CHECKOUT}:{agent.parent / 'site'}"}
