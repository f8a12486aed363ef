"""A gateway's BIRD against a LAN router in another namespace, and the kernel routes of learned prefixes."""

import asyncio
import os
import signal
import socket
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from apps.wan.formats.gateway_spec import Neighbour, parse_pair_spec
from apps.wan.pairs.agent.links.rerouter import Rerouter
from apps.wan.pairs.engine.map_planner import Move
from apps.wan.routing.agent.bgp import NOT_CONNECTED, Bgp
from apps.wan.routing.agent.bird import MAX_RECEIVED
from apps.wan.shared.agent.bird import Bird
from nfvportal.datapath.linux import detached
from tests.bed.network import HERE, add_machines, inside, on, wire
from tests.device.in_namespace import in_namespace, ip, ip_json
from tests.support.lan_router import LanRouter, needs_bird
from tests.support.waiting import wait_until
from tests.unit.wan.agent.specs import DUAL, GATEWAY, add_lan, add_wan_wires, leaves_by

TCP_MD5SIG = 14
NEIGHBOUR = Neighbour("10.1.1.2", 65001, 65000, max_prefixes=3, accepted=frozenset({"10.50.0.0/24"}))


class Site:
    def __init__(self, folder, runner, neighbour):
        self.folder, self.runner, self.neighbours = folder, runner, [neighbour]
        self.bgp = Bgp(folder, lambda: None)

    def ensure(self):
        self.runner.run(self.bgp.ensure(self.neighbours, [parse_pair_spec(DUAL)]))
        return self.bgp.report

    def wait(self, **expected):
        wait_until(lambda: expected.items() <= self.ensure()[0].items(), str(expected), every_s=0.1)


@contextmanager
def peering(neighbour, *prefixes):
    detached.SYSTEMD = Path("/nonexistent")
    with TemporaryDirectory() as name, asyncio.Runner() as runner:
        add_machines("router")
        wire(HERE, "lan0", "router", "eth0")
        gateway, length = ("fd00:1::1", "64 nodad") if ":" in neighbour.address else ("10.1.1.1", "24")
        ip(f"address add dev lan0 {gateway}/{length}")
        on("router", f"ip address add dev eth0 {neighbour.address}/{length}")
        options = f'password "{neighbour.password}";' if neighbour.password else ""
        site, router = (
            Site(Path(name), runner, neighbour),
            LanRouter(Path(name), gateway, neighbour.remote_as, options),
        )
        try:
            with router.running(list(inside("router")), *prefixes):
                yield site, router
        finally:
            runner.run(site.bgp.ensure(()))
        assert not routes()
        assert not (site.folder / "bird2.ctl").exists()


def routes():
    return {row["dst"]: row["gateway"] for row in ip_json("route show table all proto 209")}


@needs_bird
@in_namespace
def test_only_accepted_prefixes_are_routed_and_faults_are_repaired():
    announced = ["0.0.0.0/0", "10.2.0.0/24", "10.50.0.0/24", "10.51.0.0/24", "198.51.100.0/24"]
    with peering(NEIGHBOUR, *announced) as (site, router):
        site.wait(is_established=True, prefixes=announced)
        assert routes() == {"10.50.0.0/24": "10.1.1.2"}
        wait_until(
            lambda: router.learned() == {"10.1.1.0/24", "10.1.2.0/24", "10.2.0.0/24"}, "the router learns"
        )

        site.runner.run(site.bgp.close())
        site.bgp = Bgp(site.folder, lambda: None)
        ip("route flush proto 209")
        site.neighbours = [replace(NEIGHBOUR, announces_default=True), replace(NEIGHBOUR, address="10.9.9.9")]
        assert [row["message"] for row in site.ensure()] == ["", NOT_CONNECTED]
        assert routes() == {"10.50.0.0/24": "10.1.1.2"}
        wait_until(lambda: "0.0.0.0/0" in router.learned(), "the router learns the default route")

        os.kill(int((site.folder / "bird2.pid").read_text()), signal.SIGKILL)
        router.announce("10.51.0.0/24")
        site.wait(is_established=True, prefixes=["10.51.0.0/24"])
        assert not routes()

        router.announce(*(f"10.{number}.0.0/24" for number in range(50, 54)))
        wait_until(
            lambda: "limit" in site.ensure()[0]["message"], "the limit resets the session", every_s=0.1
        )
        assert not routes()


@needs_bird
@in_namespace
def test_a_leak_of_rejected_prefixes_resets_the_session():
    leaked = [f"100.{64 + number // 256}.{number % 256}.0/24" for number in range(MAX_RECEIVED)]
    with peering(NEIGHBOUR, "10.50.0.0/24", *leaked[1:]) as (site, router):
        bird = Bird(site.folder)
        site.wait(is_established=True, prefixes=["10.50.0.0/24"])
        wait_until(lambda: bird.sessions()["lan_10_1_1_2"].filtered_count == MAX_RECEIVED - 1, "all arrive")
        router.announce("10.50.0.0/24", *leaked)
        site.wait(is_established=False, message="Automatic shutdown: Route limit exceeded", prefixes=[])
        assert not routes()


@needs_bird
@in_namespace
def test_an_internal_ipv6_session():
    neighbour = Neighbour("fd00:1::2", 65000, 65000, 5, ("2001:db8::/32",), frozenset({"2001:db8:5::/48"}))
    with peering(neighbour, "2001:db8:5::/48") as (site, router):
        site.wait(prefixes=["2001:db8:5::/48"])
        assert routes() == {"2001:db8:5::/48": "fd00:1::2"}
        wait_until(lambda: router.learned() == {"fd00:1::/64", "fd00:2::/64"}, "the router learns")


@needs_bird
@in_namespace
def test_a_session_with_a_password():
    with socket.socket() as probe, pytest.raises(OSError, match=r"Invalid argument|not available") as caught:
        probe.setsockopt(socket.IPPROTO_TCP, TCP_MD5SIG, bytes(4))
    if "not available" in str(caught.value):
        pytest.skip("the kernel has no TCP MD5")
    with peering(replace(NEIGHBOUR, password="a; {b} #c"), "10.50.0.0/24") as (site, _):
        site.wait(prefixes=["10.50.0.0/24"])
        assert (site.folder / "bird2.conf").stat().st_mode & 0o077 == 0


def rerouter_of(**fields):
    pair, rerouter = parse_pair_spec({**GATEWAY, **fields}), Rerouter()
    rerouter.adopt(pair, pair.home)
    rerouter.reconcile()
    assert rerouter.reconcile().change_count == 0
    return rerouter


@in_namespace
def test_a_branch_moves_learned_prefixes_with_its_default_subnet():
    add_wan_wires()
    add_lan()
    ip("route add 10.1.0.0/16 via 10.1.1.2 proto 209")
    rerouter = rerouter_of(lan_prefixes=["10.1.0.0/16"], more_remote_prefixes=["10.0.0.0/8"])
    assert (leaves_by("10.1.9.9", "10.7.0.1"), leaves_by("10.1.2.9")) == ("wan1", "wan2")
    assert leaves_by("10.1.1.9", "10.1.9.9") == "lan0"
    rerouter.flip(0, [Move(1, "fiber", "dsl")])
    assert leaves_by("10.1.9.9") == "wan2"


@in_namespace
def test_a_headquarters_does_too_and_keeps_its_static_routes():
    add_wan_wires()
    add_lan()
    ip("route add 10.51.0.0/24 via 10.1.1.2")
    rerouter = rerouter_of(side="b", lan_prefixes=["10.50.0.0/24", "10.51.0.0/24"])
    assert leaves_by("10.1.1.9", "10.50.0.1") == "wan1"
    rerouter.flip(0, [Move(1, "fiber", "dsl")])
    assert (leaves_by("10.1.1.9", "10.50.0.1"), leaves_by("10.1.1.9", "10.51.0.1")) == ("wan2", "lan0")
