"""Replies of NFs reach real senders: kernels, and ``dig``."""

import errno
import shutil
import subprocess
import sys
import tomllib
from dataclasses import replace

import pytest

from apps.chains.agent.classifier.fast.replies import SENDER_BURST
from apps.chains.engine.chain import NfInstance, ServiceTime
from apps.chains.engine.hybrid import Copy, Nf, Parallel, Series
from apps.chains.engine.packets.frame_builder import build_frame
from apps.chains.engine.packets.packet import parse
from apps.chains.engine.packets.replies import REJECTION, reply_frame
from apps.chains.engine.plane.return_path import return_number
from apps.chains.engine.profiles import ActionProfile, Flag
from tests import CHECKOUT
from tests.bed.inline import CLIENT, CLIENT_6, DENIED_PORT, SERVER, SERVER_6, running_box, socket_to
from tests.bed.network import at
from tests.device.chains.agent.attachment.inline_chain import NAT
from tests.device.chains.agent.attachment.offloading import FLOWS, MONITOR
from tests.device.chains.agent.attachment.stacked_chains import SITE, SLICE, Stack
from tests.device.chains.agent.attachment.wire import Wire
from tests.device.chains.agent.rack_chains import chain_of
from tests.device.in_namespace import in_namespace
from tests.support.chain_specs import SERVERS
from tests.support.nf_packages import Environment
from tests.support.waiting import wait_until

EXAMPLE = CHECKOUT / "examples/dns_filter"
TCP_4, UDP_4 = FLOWS[0], FLOWS[4]
VIP = "192.0.2.80"
BALANCER = ("balancer", "load_balancer", {"vip": VIP, "backends": [{"address": SERVER}]})


def firewall(name, action, *ports):
    rules = [{"action": action, "dst_port": list(ports)}]
    return name, "firewall", {"default": "allow", "is_stateful": False, "rules": rules}


def errors_of(host, target):
    """Return the errors that a TCP and a UDP socket get for the denied port."""
    with socket_to(host, target, "tcp") as stream, socket_to(host, target) as datagrams:
        datagrams.connect((target, DENIED_PORT))
        datagrams.send(b"hello")
        with pytest.raises(OSError, match="Errno") as raised:
            datagrams.recv(1)
        return stream.connect_ex((target, DENIED_PORT)), raised.value.errno


def prohibited(target):
    return errno.ECONNREFUSED, errno.EACCES if ":" in target else errno.EHOSTUNREACH


def counts(box, column):
    return sum(box.samples()[column])


@pytest.mark.parametrize("is_router", [False, True], ids=["transparent", "routed"])
@in_namespace
@pytest.mark.long(unless=["routed"])
def test_reject_reaches_senders_on_both_sides_of_a_nat_and_a_balancer(tmp_path, is_router):
    with running_box(tmp_path, is_router=is_router) as box:
        box.deploy(chain_of(NAT, BALANCER, firewall("firewall", "reject", DENIED_PORT), MONITOR))
        senders = [(box.client, one) for one in (SERVER, SERVER_6)]
        senders += [(box.server, one) for one in (CLIENT, CLIENT_6)]
        senders += [(box.client, VIP)]
        for host, target in senders:
            assert errors_of(host, target) == prohibited(target), target
        wait_until(lambda: counts(box, "replies_sent") == 2 * len(senders), "each reply is counted")
        assert counts(box, "replies_suppressed") == 0


@in_namespace
def test_a_managed_chains_reply_returns_through_the_sites_nat(tmp_path):
    with running_box(tmp_path, is_router=True) as box:
        stateful = ("firewall", "firewall", {"rules": [{"src": "10.0.0.0/8"}]})
        stack = Stack(box, (stateful, NAT), (firewall("guard", "reject", DENIED_PORT),), mode="routed")
        assert errors_of(box.client, SERVER) == prohibited(SERVER)
        wait_until(
            lambda: (stack.counts("replies_sent")[SLICE], stack.counts("out")[return_number(SITE)]) == (2, 2),
            "the site's return path has carried both replies",
        )


@in_namespace
def test_a_parallel_plan_replies_only_where_the_sequential_chain_does(tmp_path):
    chain = chain_of(NAT, firewall("first", "deny", 23), firewall("second", "reject", 23, 24), MONITOR)
    here = SERVERS[0]
    # Mirrored and merged at run time: the waiter has a process of its own.
    chain = replace(chain, nfs=(*chain.nfs, *chain_of(("waiter", "waiter", {"wait_us": 1})).nfs))
    block = Parallel((Series((Nf(2, here), Nf(4, here))), Nf(1, here)), (Copy.SHARED, Copy.HEADER), here)
    with running_box(tmp_path, is_router=False) as box:
        box.deploy(chain, root=Series((Nf(0, here), block, Nf(3, here))))
        wire, rejected = Wire(box, chain), replace(UDP_4, dst_port=24)
        unusual = replace(rejected, options=b"\1\1\1\0"), replace(rejected, fragment=0x2000, ip_id=1)
        wire.send(replace(UDP_4, dst_port=23))
        wire.send(replace(TCP_4, dst_port=24, tcp_flags=0x04))
        for parts in (
            rejected,
            replace(rejected, tag=7),
            *unusual,
            replace(TCP_4, dst_port=24, payload=bytes(5000)),
        ):
            wire.send(parts, mss=1400)
            # An offloaded frame that fits one piece gets one reset.
            wire.expected[1].append(bytes(parse(reply_frame(build_frame(parts), REJECTION)).data))
        wire.send(replace(rejected, fragment=4, ip_id=1))
        wire.send(UDP_4)
        wire.check()
        wait_until(lambda: counts(box, "replies_suppressed") == 2, "the reset and the fragment are counted")
        sent, flood = counts(box, "replies_sent"), 3 * SENDER_BURST
        for _ in range(flood):
            wire.send(rejected)
        wait_until(
            lambda: counts(box, "replies_sent") - sent + counts(box, "replies_suppressed") - 2 == flood,
            "each reply is counted as sent or suppressed",
        )


def install_example(environment):
    """Put the example into an environment as pip would."""
    shutil.copytree(EXAMPLE / "nfvportal_dns_filter", environment.packages / "nfvportal_dns_filter")
    points = tomllib.loads((EXAMPLE / "pyproject.toml").read_text())["project"]["entry-points"][
        "nfvportal.nfs"
    ]
    (info := environment.packages / "dns_filter-1.0.dist-info").mkdir()
    (info / "METADATA").write_text("Metadata-Version: 2.1\nName: dns_filter\nVersion: 1.0\n")
    (info / "entry_points.txt").write_text("\n".join(["[nfvportal.nfs]", *map(" = ".join, points.items())]))


def dig(box, server, *arguments):
    with at(box.client):
        command = ["dig", "-r", f"@{server}", "+tries=1", "+time=20", *arguments]
        return subprocess.run(command, capture_output=True, text=True, check=False).stdout


@pytest.mark.skipif(not shutil.which("dig"), reason="dig is not installed")
@in_namespace
def test_the_example_dns_filter_replies_nxdomain_to_dig(tmp_path):
    install_example(environment := Environment(tmp_path / "venv"))
    sys.executable = str(environment.python)  # for the agent; this process ends with the test
    profile = ActionProfile(drops=True, flags=frozenset({Flag.REPLIES}))
    dns_filter = NfInstance("dns", "dns_filter", profile, ServiceTime(10), {"domains": ["ads.example"]})
    chain = chain_of(NAT, MONITOR)
    with running_box(tmp_path, is_router=True) as box:
        box.deploy(replace(chain, nfs=(chain.nfs[0], dns_filter, chain.nfs[1])))
        for server in (SERVER, SERVER_6):
            output = dig(box, server, "Tracker.ADS.example")
            assert "status: NXDOMAIN" in output
            assert "warning" not in output.lower()
        # The query passes, and the server has no resolver.
        assert "connection refused" in dig(box, SERVER, "notads.example")
        with socket_to(box.server, SERVER, "tcp") as listener:
            listener.bind((SERVER, 53))
            listener.listen()
            assert "connection reset" in dig(box, SERVER, "+tcp", "ads.example")
        wait_until(lambda: len(box.agent.events("chains.nf_event")) == 3, "each blocked query is an event")
        assert [(one["name"], one["details"]) for one in box.agent.events("chains.nf_event")] == [
            ("blocked", {"domain": domain}) for domain in ("tracker.ads.example",) * 2 + ("ads.example",)
        ]
