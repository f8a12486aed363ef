"""The entries of the P4 switch, without the P4 tools."""

import re

import pytest

from apps.cluster.formats import p4
from nfvportal.common.errors import InvalidInputError


def spec(**member):
    def cluster(token, count, udp_port, ports):
        members = [
            {"address": f"192.0.2.{port}", "udp_port": udp_port, "port": port, **member} for port in ports
        ]
        return {"token": token, "member_count": count, "members": members}

    return {
        "ports": ["eth1", "eth2", "eth3"],
        "clusters": [cluster("a", 3, 4750, (1, 2)), cluster("b", 4, 4752, (3,))],
    }


def test_each_cluster_has_its_own_group_slots_and_quorum():
    parsed = p4.parse_p4_spec(spec())
    assert p4.port_arguments(parsed) == ["-i", "1@eth1", "-i", "2@eth2", "-i", "3@eth3"]
    assert p4.commands(parsed).splitlines() == [
        "reset_state",
        "mc_mgrp_create 1",
        "mc_node_create 0 1 2 3",
        "mc_node_associate 1 0",
        "mc_mgrp_create 2",
        "mc_node_create 1 1",
        "mc_node_associate 2 1",
        "mc_node_create 2 2",
        "mc_node_associate 2 2",
        "table_add copies to_member 1 => 0 192.0.2.1 4750",
        "table_add copies to_member 2 => 1 192.0.2.2 4750",
        "table_add members from_member 1 192.0.2.1 4750 => 0 0 2 1",
        "table_add members from_member 2 192.0.2.2 4750 => 0 1 2 1",
        "mc_mgrp_create 3",
        "mc_node_create 9 3",
        "mc_node_associate 3 3",
        "table_add copies to_member 9 => 8 192.0.2.3 4752",
        "table_add members from_member 3 192.0.2.3 4752 => 1 8 3 2",
    ]


def test_the_program_and_the_generator_agree():
    text = p4.program_text()
    constants = {name: int(value, 0) for name, value in re.findall(r"const bit<\d+> (\w+) = (\w+);", text)}
    assert [constants[name] for name in ("CLUSTERS", "SLOTS", "FLOOD_GROUP")] == [
        p4.CLUSTERS_MAX,
        p4.SLOTS,
        p4.FLOOD_GROUP,
    ]
    assert tuple(re.findall(r"CounterType.packets\) (\w+);", text)) == p4.COUNTERS


@pytest.mark.parametrize(
    ("given", "field"),
    [
        (spec(address="192.0.2.1\nreset_state"), "clusters.0.members.0.address"),
        (spec(port=4), "clusters.0.members.0.port"),
        (spec(udp_port="4750"), "clusters.0.members.0.udp_port"),
        ({"ports": ["eth1 eth2"]}, "ports"),
        ({}, "ports"),
    ],
)
def test_an_invalid_spec_names_its_field(given, field):
    with pytest.raises(InvalidInputError) as caught:
        p4.parse_p4_spec(given)
    assert caught.value.field == field
