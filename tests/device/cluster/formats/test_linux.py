"""The planned routes in real kernels: six namespaces as switches, five with a member, and links cut between them."""

from itertools import permutations

import pytest

from apps.cluster.engine.routes.planner import arborescence_routes
from apps.cluster.engine.routes.values import SYSCTLS
from apps.cluster.formats.linux import ip_batch
from nfvportal.datapath.linux.syscalls import write_sysctls
from tests.bed.network import at
from tests.bed.processes import run
from tests.bed.switches import Switches
from tests.device.in_namespace import in_namespace
from tests.support.waiting import wait_until
from tests.unit.cluster.engine.routes.networks import K33, delay_ms


@pytest.mark.parametrize("failed", [[], ["s1-s4#0", "s1-s5#1"], ["s2-s4#3", "s3-s5#7"]])
@in_namespace
def test_kernels_send_packets_as_planned(failed: list[str]) -> None:
    routes = arborescence_routes(K33)
    switches = Switches(K33)
    for switch, ports in switches.ports.items():
        names = ["all", *(port.interface for port in ports.values())]
        with at(switch):
            settings = {f"net/ipv4/conf/{name}/{key}": SYSCTLS[key] for name in names for key in SYSCTLS}
            write_sysctls({"net/ipv4/ip_forward": "1", **settings})
            commands = ip_batch(routes.tables[switch], ports, switches.addresses, source=switches.own(switch))
            run("ip", "-batch", "-", input=commands)
    assert all(delay_ms(K33, routes, *pair, failed) is not None for pair in permutations(K33.members, 2))
    with switches.failed(dict.fromkeys(failed, "carrier")):
        wait_until(switches.all_arrive, "packets pass between all members")
