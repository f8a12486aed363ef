"""Topology: Raft members behind a real BMv2 switch, in 10.50.0.0/24.

m1 -- port1 --+
m2 -- port2 --+-- switch -- last port -- HERE: the clients
m3 -- port3 --+
"""

import shutil
from contextlib import contextmanager

import pytest

from apps.cluster.agent.switches.bmv2 import TOOLS, Bmv2
from apps.cluster.formats.p4 import P4Cluster, P4Member, P4Spec
from nfvportal.datapath.linux.syscalls import offloads_off
from tests.bed.network import HERE, add_machines, at, ip, wire
from tests.device.cluster.agent.raft_bed import RaftBed

MISSING = ", ".join(name for name in TOOLS if not shutil.which(name))
needs_p4 = pytest.mark.skipif(bool(MISSING), reason=f"not on PATH: {MISSING}; see docs/cluster/p4-switch.md")
UDP_PORT = 4750
SWITCH = "switch"


class P4Network:
    """Create it in a bed. Member N, counted from 0, is at port N + 1."""

    def __init__(self, folder, count):
        self.names = tuple(f"10.50.0.{place + 1}:{UDP_PORT}" for place in range(count))
        self.ports = tuple(f"port{number}" for number in range(1, count + 2))
        self.machines = tuple(f"m{number}" for number in range(1, count + 1))
        add_machines(SWITCH, *self.machines)
        for number, machine in enumerate((*self.machines, HERE), 1):
            wire(machine, "lan0", SWITCH, f"port{number}")
            ip(machine, f"address add 10.50.0.{number}/24 dev lan0")
            with at(machine):
                offloads_off("lan0")
        (folder / "switch").mkdir()
        self.switch = Bmv2(folder / "switch")
        self.switch.compile()
        self.spec = P4Spec(self.ports)

    def load(self, names):
        """Have the switch run and assist a cluster of these members; without any, it only forwards."""
        members = tuple(
            P4Member(name.partition(":")[0], UDP_PORT, self.names.index(name) + 1) for name in names
        )
        self.spec = P4Spec(self.ports, (P4Cluster("test", len(members), members),) if members else ())
        self.reconcile()

    def reconcile(self):
        with at(SWITCH):
            self.switch.reconcile(self.spec)

    def counters(self):
        with at(SWITCH):
            return self.switch.counters(self.spec)[0]


@contextmanager
def p4_cluster(folder, count, steps="switch", bed_class=RaftBed):
    """Yield the network and its members. The switch is not running yet."""
    network = P4Network(folder, count)

    class Bed(bed_class):
        def start(self, place, most_bytes=0):
            with at(network.machines[place]):
                super().start(place, most_bytes)

    try:
        with Bed(folder, count, steps, network.names) as bed:
            yield network, bed
    finally:
        network.switch.process.stop()
