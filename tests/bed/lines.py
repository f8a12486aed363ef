"""Emulated lines in place of cables: the lab's relays, on a machine named ``line``."""

import json
import os
import signal

from nfvportal.datapath.linux.syscalls import offloads_off
from nfvportal.datapath.plane.jit.kernels import kernel_of
from nfvportal.lab.bring_up import LinkPorts
from nfvportal.lab.faults import Fault
from nfvportal.lab.relay import ORDER_MAX_BYTES, start_relay
from nfvportal.lab.relay_loop import move_frames
from nfvportal.lab.topology import LinkShape
from tests.bed.network import add_machines, at, ip, on, wire


def line(mbps, rtt_ms, queue_ms=100, loss=0.0):
    return LinkShape(int(mbps * 1e6), rtt_ms / 2, loss, int(mbps * 125 * queue_ms))


class Lines:
    """A context, at whose end the relays stop. A line has the name of its provider's port."""

    def __init__(self):
        self.shapes, self._relays = {}, {}

    def __enter__(self):
        add_machines("line")
        on("line", "sysctl -qw net.ipv6.conf.all.disable_ipv6=1 net.ipv6.conf.default.disable_ipv6=1")
        return self

    def __exit__(self, *_):
        for name in list(self._relays):
            self._stop(name)

    def wire(self, provider, name, customer, port):
        """Connect two ports. Nothing passes until ``lay``."""
        wire(customer, port, "line", f"{name}-0")
        wire("line", f"{name}-1", "line", f"{name}-a")
        wire("line", f"{name}-b", provider, name)
        # A packet socket on the next interface misses what has passed an IFB device, so a bridge comes first.
        ip("line", f"link add {name} up type bridge mcast_snooping 0")
        ip("line", f"link set {name}-0 master {name}", f"link set {name}-1 master {name}")
        for machine, end in (
            (customer, port),
            ("line", f"{name}-a"),
            ("line", f"{name}-b"),
            (provider, name),
        ):
            with at(machine):
                offloads_off(end)

    def lay(self, **shapes):
        """Give lines their shapes. A recording starts again."""
        for name, shape in shapes.items():
            if name in self._relays:
                self._stop(name)
            loop = kernel_of(move_frames).entry
            with at("line"):
                self._relays[name] = start_relay(name, shape, LinkPorts(f"{name}-a", f"{name}-b"), loop)
            self._relays[name][1].recv(ORDER_MAX_BYTES)
            self.shapes[name] = shape

    def impair(self, name, kind=None, value=None):
        """Give a line one of the lab's faults, or none."""
        orders = self._relays[name][1]
        orders.send(json.dumps({"op": "set", "fault": kind and Fault(name, kind, value).as_json()}).encode())
        orders.recv(ORDER_MAX_BYTES)

    def _stop(self, name):
        pid, orders = self._relays.pop(name)
        os.kill(pid, signal.SIGKILL)
        os.waitpid(pid, 0)
        orders.close()
