"""``manage.py chain place``: many chains in files, placed without portal and database."""

import json
from pathlib import Path

import pytest

from apps.chains.engine.placement.planner import Effort, place
from apps.chains.engine.placement.values import Placement
from apps.chains.formats.chain_file import ChainFileError
from apps.chains.formats.placement_file import PlacementFileError, placement_file_read, placement_task
from apps.chains.formats.placement_json import before_parse, placement_to_json
from nfvportal.common.errors import InvalidInputError
from tests.unit.chains.engine.placement_twin import assert_valid_placement
from tests.unit.chains.management.command import run

MANY = """\
servers:
  - {name: a, cores: 4}
  - {name: b, cores: 4, link_bps: 1_000_000_000}
chains:
  - name: web
    rate_pps: 20000
    slo_p99_ms: 1
    weight: 3
    nfs:
      - {name: monitor, type: monitor}
      - {name: firewall, type: firewall}
  - name: mail
    rate_pps: 5000
    nfs:
      - {name: firewall, type: firewall}
      - {name: ids, type: ids}
"""


@pytest.mark.slow
def test_a_list_of_chains_is_placed(tmp_path: Path) -> None:
    placement = json.loads(run(tmp_path, "place", "--json", text=MANY))
    assert {row["name"] for row in placement["chains"]} == {"web", "mail"}
    assert (placement["gaps"]["missed"], placement["gaps"]["crossed"]) == (0, 0)
    assert [row["name"] for row in placement["servers"]] == ["a", "b"]
    before = tmp_path / "before.json"
    before.write_text(json.dumps(placement))
    words = run(tmp_path, "place", "--previous", str(before), text=MANY)
    assert "moved       0 buckets, 1024 unchanged" in words
    assert "web: " in words
    assert "target 1 ms" in words
    before.write_text("{")
    assert "--previous: cannot be read as JSON" in run(
        tmp_path, "place", "--previous", str(before), text=MANY, code=1
    )
    assert "--exact-s: must be" in run(tmp_path, "place", "--exact-s", "-1", text=MANY, code=1)


@pytest.mark.slow
def test_servers_flag_replaces_those_of_the_file(tmp_path: Path) -> None:
    words = run(tmp_path, "place", "--servers", "tiny:0.5", text=MANY, code=1)
    assert "web: REJECTED (capacity): An instance of monitor needs 1 cores; no server has that many." in words
    assert "--servers[0]: must be NAME:CORES" in run(
        tmp_path, "place", "--servers", "tiny", text=MANY, code=1
    )
    assert "--servers[0].cores" in run(tmp_path, "place", "--servers", "tiny:0", text=MANY, code=1)


@pytest.mark.slow
def test_several_files_are_placed_together(tmp_path: Path) -> None:
    other = tmp_path / "other.yml"
    other.write_text("name: dns\npriority: 5\nrate_pps: 100\nnfs: [{name: fw, type: firewall}]\n")
    placement = json.loads(run(tmp_path, "place", str(other), "--json", text=MANY))
    assert {row["name"] for row in placement["chains"]} == {"web", "mail", "dns"}
    other.write_text("name: web\nrate_pps: 100\nnfs: [{name: fw, type: firewall}]\n")
    words = run(tmp_path, "place", str(other), text=MANY, code=1)
    assert "other.yml:1: name: must be unique; web is already used" in words


@pytest.mark.parametrize(
    ("change", "line", "field"),
    [
        (("rate_pps: 5000", "rate_pps: -1"), 13, "chains[1].rate_pps"),
        (("type: ids", "type: unknown"), 16, "chains[1].nfs[1].type"),
        (("weight: 3", "weight: 0"), 8, "chains[0].weight"),
        (("weight: 3", "wait: 3"), 8, "chains[0].wait"),
        (("cores: 4}", "cores: 0}"), 2, "servers[0].cores"),
        (("chains:", "instance_cores: 2\nchains:"), 4, "instance_cores"),
    ],
)
def test_errors_name_line_and_field(change: tuple[str, str], line: int, field: str) -> None:
    text = MANY.replace(change[0], change[1], 1)
    with pytest.raises((ChainFileError, PlacementFileError)) as caught:
        placement_task([placement_file_read(Path("f.yml"), text)])
    error = caught.value.error if isinstance(caught.value, PlacementFileError) else caught.value
    assert isinstance(error, ChainFileError)
    assert (error.line, error.field) == (line, field)


def test_a_previous_placement_keeps_its_buckets() -> None:
    task = placement_task([placement_file_read(Path("f.yml"), MANY)])
    answer = place(task, effort=Effort(exact_s=0))
    assert isinstance(answer, Placement)
    assert_valid_placement(task, answer)
    content = json.loads(json.dumps(placement_to_json(answer, task), allow_nan=False))
    again = place(task, before=before_parse("previous", content), effort=Effort(exact_s=0))
    assert isinstance(again, Placement)
    assert (again.moved_buckets, again.kept_buckets) == (0, 4 * 256)


@pytest.mark.parametrize(
    "data",
    [
        None, [], {}, {"kind": "plan"}, {"kind": "placement"}, {"kind": "placement", "instances": [1], "chains": []},
        {"kind": "placement", "instances": [{"kind": "k", "server": "s", "number": "x"}], "chains": []},
        {"kind": "placement", "instances": [], "chains": [{"name": "c"}]},
        {"kind": "placement", "instances": [], "chains": [{"name": "c", "nfs": [{"name": "n", "runs": [[0, 1]]}]}]},
        {"kind": "placement", "instances": [], "chains": [{"name": "c", "nfs": [{"name": "n", "runs": 7}]}]},
    ],
)  # fmt: skip
def test_a_malformed_previous_placement_is_rejected(data: object) -> None:
    with pytest.raises(InvalidInputError):
        before_parse("previous", data)
