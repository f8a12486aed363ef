"""What the bed promises to every scenario."""

import os
from pathlib import Path

import pytest

from tests.bed.boxes import cable_box, enrol_box
from tests.bed.network import NAME_SERVER, add_machines, machines, pids_of, private_namespaces
from tests.bed.processes import run


@pytest.mark.long
def test_a_scenario_leaves_no_chain_device_machine_or_program(bed, operator):
    add_machines("older")
    with bed.scenario():
        cable_box("box")
        enrol_box(bed, "box")
        operator.wait_attached("box")
        operator.deploy("forgotten", "box", {"monitor": {}})
        bed.serve("older", "echo")
        operator.wait(lambda: pids_of("older"), "the program runs")
    for table in ("chains/chains", "inventory/devices", "inventory/sites"):
        assert operator.rows(table) == []
    assert machines() == {"older"}
    assert pids_of("older") == []


@pytest.mark.long
def test_beds_share_no_name_and_have_no_route_out(bed):
    add_machines("same")
    assert not bed.outside(os.path.exists, "/run/netns/same")
    with private_namespaces():
        assert machines() == set()
        add_machines("same", "other")
    assert machines() == {"same"}
    assert [line.split()[0] for line in run("ip", "route").splitlines()] == ["10.255.7.0/24"]
    assert Path("/etc/resolv.conf").read_text() == f"nameserver {NAME_SERVER}\n"
