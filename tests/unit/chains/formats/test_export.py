"""Chains exported as TOSCA and networking-sfc, and plans exported as rules for a switch."""

import shlex

import pytest
import yaml

from apps.chains.engine.plane.steering import Group, group_mac
from apps.chains.formats.chain_file import chain_file_read
from apps.chains.formats.export import chain_export, openflow_write
from tests.unit.chains.formats.sample_file import FILE


def test_tosca_has_one_criterion_per_port_and_all_functions_in_order() -> None:
    template = yaml.safe_load(chain_export(chain_file_read(FILE).definition, "tosca"))["topology_template"]
    path = template["node_templates"]["branch-path"]["properties"]
    assert [hop["forwarder"] for hop in path["path"]] == ["fw", "scrub"]
    assert [entry["classifier"]["destination_port_range"] for entry in path["policy"]["criteria"]] == [
        "80-80", "443-443",
    ]  # fmt: skip
    assert path["policy"]["criteria"][0]["classifier"]["ip_proto"] == 6
    assert template["groups"]["branch"]["members"] == ["branch-path"]


def test_networking_sfc_makes_pairs_groups_classifiers_and_the_chain() -> None:
    text = chain_export(chain_file_read(FILE).definition, "networking-sfc")
    commands = [shlex.split(line) for line in text.splitlines() if line.startswith("openstack")]
    kinds = [
        " ".join(word for word in command[1:6] if not word.startswith("--")).split(" create")[0]
        for command in commands
    ]
    assert kinds == ["sfc port pair", "sfc port pair group"] * 2 + ["sfc flow classifier"] * 2 + [
        "sfc port chain"
    ]
    assert commands[-1][-1] == "branch"
    assert commands[-1].index("fw-group") < commands[-1].index("scrub-group")


def test_rules_for_a_switch_name_groups_and_members() -> None:
    groups = [Group(2, group_mac(7, 1, 2), ("a", "b")), Group(5, group_mac(7, 1, 5), ("b", "c", "d"))]
    text = openflow_write("web", groups, {"a": "p1", "b": "p2", "c": "p3", "d": "p4"})
    commands = [shlex.split(line) for line in text.splitlines() if line.startswith("ovs-ofctl")]
    assert [command[-1].split(",bucket")[0] for command in commands[::2]] == [
        "group_id=1313212162,type=all", "group_id=1313212165,type=all",
    ]  # fmt: skip
    assert commands[2][-1].endswith("bucket=output:p2,bucket=output:p3,bucket=output:p4")
    assert commands[3][-1] == (
        "cookie=0x4e46030000070105,priority=40000,dl_dst=03:00:00:07:01:05,actions=group:1313212165"
    )
    assert "Untested" in text
    assert "Nothing to do" in openflow_write("web", [], {})


@pytest.mark.parametrize(("protocol", "number"), [("udp", 17), ("gre", 47), ("esp", 50)])
def test_tosca_names_protocols_by_number(protocol: str, number: int) -> None:
    text = FILE.replace("proto: tcp, dst_port: [443, 80]", f"proto: {protocol}")
    assert f"ip_proto: {number}\n" in chain_export(chain_file_read(text).definition, "tosca")
