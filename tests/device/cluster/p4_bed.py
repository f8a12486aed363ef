"""Raft members, each in a network namespace, behind a real BMv2 switch. Needs a network namespace of its own."""

import os
import shutil
from contextlib import contextmanager, suppress

import pytest

from apps.cluster.agent.switches.bmv2 import TOOLS, Bmv2
from apps.cluster.formats.p4 import P4Cluster, P4Member, P4Spec
from nfvportal.datapath.linux.commands import run_command
from nfvportal.datapath.linux.syscalls import inside_network, new_network, offloads_off, set_interface_up
from tests.device.cluster.agent.raft_bed import RaftBed

MISSING = ", ".join(name for name in TOOLS if not shutil.which(name))
needs_p4 = pytest.mark.skipif(bool(MISSING), reason=f"not on PATH: {MISSING}; see docs/cluster/p4-switch.md")
UDP_PORT = 4750


class P4Network:
    """The calling thread's namespace is that of the clients. Member N, counted from 0, is at port N + 1."""

    def __init__(self, folder, count):
        self.names = tuple(f"10.50.0.{place + 1}:{UDP_PORT}" for place in range(count))
        self.ports = tuple(f"port{number}" for number in range(1, count + 2))
        self.switch_space, self.spaces = new_network(), [new_network() for _ in self.names]
        for place, space in enumerate(self.spaces):
            with inside_network(space):
                self._attach(place)
        self._attach(count)
        (folder / "switch").mkdir()
        self.switch = Bmv2(folder / "switch")
        self.switch.compile()
        self.spec = P4Spec(self.ports)

    def _attach(self, place):
        commands = (
            f"link add lan0 type veth peer name {self.ports[place]} netns /proc/self/fd/{self.switch_space}",
            f"address add 10.50.0.{place + 1}/24 dev lan0",
            "link set lan0 up",
        )
        run_command(["ip", "-batch", "-"], "\n".join(commands), pass_fds=(self.switch_space,))
        offloads_off("lan0")

    def load(self, names):
        """Have the switch run and assist a cluster of these members; without any, it only forwards."""
        members = tuple(
            P4Member(name.partition(":")[0], UDP_PORT, self.names.index(name) + 1) for name in names
        )
        self.spec = P4Spec(self.ports, (P4Cluster("test", len(members), members),) if members else ())
        self.reconcile()

    def reconcile(self):
        with inside_network(self.switch_space):
            set_interface_up("lo", True)
            self.switch.reconcile(self.spec)

    def counters(self):
        with inside_network(self.switch_space):
            return self.switch.counters(self.spec)[0]

    def set_link(self, place, is_up):
        with inside_network(self.spaces[place]):
            set_interface_up("lan0", is_up)


@contextmanager
def p4_cluster(folder, count, steps="switch", bed_class=RaftBed):
    """Yield the network and its members. The switch is not running yet."""
    network = P4Network(folder, count)

    class Bed(bed_class):
        def start(self, place, most_bytes=0):
            with inside_network(network.spaces[place]):
                super().start(place, most_bytes)

    try:
        with Bed(folder, count, steps, network.names) as bed:
            yield network, bed
    finally:
        network.switch.process.stop()
        for space in (network.switch_space, *network.spaces):
            with suppress(OSError):
                os.close(space)
