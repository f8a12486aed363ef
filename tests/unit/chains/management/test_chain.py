"""``manage.py chain``: works on a file alone, without portal and database."""

import bz2
import json
from pathlib import Path

import pytest

from apps.chains.engine.packets.capture_file import write_pcap
from apps.chains.engine.packets.traffic_mix import TrafficMix, TrafficSource
from tests.unit.chains.management.command import FILE, run

pytestmark = pytest.mark.slow


def test_plan_as_json_and_for_people(tmp_path: Path) -> None:
    plan = json.loads(run(tmp_path, "plan", "--json"))
    assert (plan["kind"], plan["chain"], len(plan["pairs"])) == ("plan", "web-vpn", 6)
    assert plan["prediction"]["p50_us"] < plan["sequential"]["p50_us"]
    words = run(tmp_path, "plan")
    assert words.startswith("hybrid      vpn@server-1 ; (monitor@server-1 | ")
    assert "\nwarning     vpn is unfit for protecting real traffic" in words
    assert "firewall may drop packets" in words.lower() or "Firewall may drop" in words


def test_verify_runs_chain_and_plan_side_by_side(tmp_path: Path) -> None:
    report = json.loads(run(tmp_path, "verify", "--packets", "500", "--seed", "7", "--json"))
    assert report.pop("met")[0] == ["vpn", "sealed", 500]
    assert report == {
        "chain": "web-vpn", "seed": 7, "packets": 500, "runs": 6, "made_up": [], "is_equal": True, "difference": None,
    }  # fmt: skip
    words = run(tmp_path, "verify", "--packets", "200")
    assert "outputs and states equal" in words
    assert "196 firewall: default: deny" in words  # the others are not IP


def test_verify_takes_a_capture(tmp_path: Path) -> None:
    capture = tmp_path / "in.pcap"
    with capture.open("wb") as file:
        write_pcap(file, TrafficSource(TrafficMix(), seed=3).timed(120, 1000))
    capture.write_bytes(bz2.compress(capture.read_bytes()))
    report = json.loads(run(tmp_path, "verify", "--pcap", str(capture), "--json"))
    assert (report["packets"], report["is_equal"]) == (120, True)
    capture.write_bytes(capture.read_bytes()[:-4])
    assert "--pcap: is a truncated bzip2 file" in run(tmp_path, "verify", "--pcap", str(capture), code=1)
    with capture.open("wb") as file:
        write_pcap(file, [])
    assert "--pcap: must contain at least one packet" in run(
        tmp_path, "verify", "--pcap", str(capture), code=1
    )
    capture.write_bytes(b"no capture")
    assert "--pcap: must be a capture file" in run(tmp_path, "verify", "--pcap", str(capture), code=1)


@pytest.mark.parametrize(
    ("old", "new", "words"),
    [("rate_pps: 2000", "rate_pps: -1", "chain.yml:2: rate_pps: must be a number"),
     ("type: firewall", "type: nothing", "chain.yml:6: nfs[2].type: must be a known NF type"),
     ("vip: 10.9.0.5", "vip: here", "chain.yml:7: nfs[3].params.vip: must be")],
)  # fmt: skip
def test_errors_name_file_line_and_field(old: str, new: str, words: str, tmp_path: Path) -> None:
    assert words in run(tmp_path, "verify", text=FILE.replace(old, new), code=1)


def test_no_plan_is_said_with_its_witness_and_code_1(tmp_path: Path) -> None:
    text = FILE.replace("rate_pps: 2000", "rate_pps: 10000000")
    assert "no plan (capacity)" in run(tmp_path, "plan", text=text, code=1)
    assert json.loads(run(tmp_path, "plan", "--json", text=text, code=1))["kind"] == "infeasible"


def test_export_prints_each_format(tmp_path: Path) -> None:
    text = run(tmp_path, "export")
    assert "type: firewall" in text
    assert run(tmp_path, "export", "--format", "yaml", text=text) == text
    assert "- forwarder: firewall" in run(tmp_path, "export", "--format", "tosca")
    assert "--port-pair-group firewall-group" in run(tmp_path, "export", "--format", "networking-sfc")


SPREAD = """\
name: spread
rate_pps: 1000
nfs:
  - {name: monitor, type: monitor, pinned_server: server-1, service: {mean_us: 200}}
  - {name: ids, type: ids, pinned_server: server-2, service: {mean_us: 200}}
"""


def test_export_prints_the_switch_rules_of_a_plan(tmp_path: Path) -> None:
    rules = run(tmp_path, "export", "--format", "openflow", "--path", "7", text=SPREAD)
    assert "type=all,bucket=output:server-1,bucket=output:server-2" in rules
    assert "dl_dst=03:00:00:07:01:01" in rules
    assert "Nothing to do" in run(tmp_path, "export", "--format", "openflow"), "all on one server"
    assert "--path: must be" in run(tmp_path, "export", "--format", "openflow", "--path", "0", code=1)
