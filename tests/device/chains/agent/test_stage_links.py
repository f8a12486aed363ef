"""The veth pairs of stages."""

import socket

from apps.chains.agent.hosts.stages import links
from nfvportal.datapath.linux.netlink import Netlink
from tests.device.in_namespace import in_namespace

ENDS = ("first", "second")


@in_namespace
def test_a_pair_that_runs_loses_no_frame():
    """The kernel starts the queue of the first end in a worker thread, which this races."""
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0) as sender, Netlink() as kernel:
        for _ in range(30):
            links.pairs_create(dict([ENDS]))
            links.bring_up(ENDS)
            links.wait_until_running(ENDS)
            sender.sendto(bytes(60), (ENDS[0], 0x88B5))
            assert kernel.carried_bytes(socket.if_nametoindex(ENDS[0]))[1] == 60
