"""The planned routes in real kernels: six namespaces as switches, five with a member, and links cut between them."""

import time
from itertools import permutations

import pytest

from apps.cluster.engine.routes.planner import arborescence_routes
from apps.cluster.engine.routes.values import SYSCTLS
from apps.cluster.formats.linux import ip_batch
from nfvportal.datapath.linux.syscalls import inside_network, write_sysctls
from tests.device.in_namespace import in_namespace
from tests.support.waiting import PATIENCE_S
from tests.unit.cluster.engine.routes.networks import K33, delay_ms
from tests.unit.cluster.kernels import Kernels, batch


@pytest.mark.parametrize("failed", [[], ["s1-s4#0", "s1-s5#1"], ["s2-s4#3", "s3-s5#7"]])
@in_namespace
def test_kernels_send_packets_as_planned(failed: list[str]) -> None:
    routes = arborescence_routes(K33)
    switches = Kernels(K33)
    for switch, space in switches.spaces.items():
        ports = switches.ports[switch]
        names = ["all", *(port.interface for port in ports.values())]
        with inside_network(space):
            settings = {f"net/ipv4/conf/{name}/{key}": SYSCTLS[key] for name in names for key in SYSCTLS}
            write_sysctls({"net/ipv4/ip_forward": "1", **settings})
            batch(ip_batch(routes.tables[switch], ports, switches.addresses, source=switches.own(switch)))
    switches.cut(failed)
    deadline_s = time.monotonic() + PATIENCE_S
    for pair in permutations(K33.members, 2):
        assert delay_ms(K33, routes, *pair, failed) is not None
        while not switches.arrives(*pair):  # a kernel tells its routes of changes at most once a second
            assert time.monotonic() < deadline_s, pair
