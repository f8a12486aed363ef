"""Tunnels and byte counters on the kinds of provider interfaces that real gateways have."""

import fcntl
import os
import select
import shutil
import socket
import struct
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from apps.wan.formats.pair_spec import GatewayLink, Tunnel
from apps.wan.pairs.agent.links.carried_data import CarriedData, counted_bytes
from apps.wan.pairs.agent.links.replayer import Replayer
from apps.wan.pairs.agent.tunnels.interfaces import Tunnels
from apps.wan.pairs.engine.map_planner import Move
from apps.wan.shared.agent import wireguard
from nfvportal.datapath.linux.netlink import Link
from tests.device.in_namespace import add_wire, in_namespace, ip
from tests.device.wan.agent.replay_wires import Wire, frame, two_links
from tests.support.waiting import wait_until

pytestmark = pytest.mark.skipif(
    os.geteuid() != 0 or not shutil.which("wg"), reason="needs root and wireguard-tools"
)
PEER = "203.0.113.10"
TUNSETIFF, BARE_TUN = 0x400454CA, 0x1001


@contextmanager
def checked_tunnel(folder: Path, endpoint: str = PEER) -> Iterator[Callable[[], str]]:
    """Yield a function that reconciles a tunnel over ``wan2`` and returns its problem."""
    tunnels = Tunnels()
    link = GatewayLink(
        "x", "wg40001a", "169.254.0.0", "169.254.0.1", 1, tunnel=Tunnel("wan2", 40_001, endpoint, "")
    )

    def check() -> str:
        tunnels.reconcile([link], folder / "key")
        return tunnels.facts[0].problem

    try:
        yield check
    finally:
        tunnels.reconcile([], folder / "key")


def outer_route(target: str = PEER) -> str:
    return ip(f"route get {target} mark {wireguard.read_all()['wg40001a'].mark}")


def add_raw_ip(name: str) -> int:
    """Create a point-to-point interface without Ethernet header, like that of PPP; return its far end."""
    descriptor = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(descriptor, TUNSETIFF, struct.pack("16sH22x", name.encode(), BARE_TUN))
    ip(f"link set {name} addrgenmode none")
    ip(f"address add 198.51.100.1 peer 198.51.100.2 dev {name}")
    ip(f"link set {name} up")
    return descriptor


@in_namespace
def test_each_obstacle_is_named_until_the_tunnel_has_its_route(tmp_path: Path) -> None:
    with checked_tunnel(tmp_path) as check:
        for problem, fix in (
            ("does not exist", "link add wan2 type veth peer name modem"),
            ("is down", "link set wan2 up"),
            ("has no carrier", "link set modem up"),
            ("has no IPv4 address", "address add 192.168.2.2/24 dev wan2"),
            ("has no router", "route add default via 192.168.2.1 table 102"),
        ):
            assert check().startswith(f"interface wan2 {problem}")
            ip(fix)
        wait_until(lambda: not check(), "the route is installed")
        ip("link set wan2 down")
        ip("link set wan2 up")
        wait_until(lambda: not check(), "it returns, although the flap deleted the default route")
        assert "via 192.168.2.1 dev wan2" in outer_route()
        Path("/proc/sys/net/ipv4/conf/all/rp_filter").write_text("1")
        check()
        assert ip(f"route get 192.168.2.2 from {PEER} iif wan2").startswith("local"), (
            "replies pass the filter"
        )


@in_namespace
def test_a_headquarters_replies_over_its_second_provider(tmp_path: Path) -> None:
    for at in (1, 2):
        add_wire(f"wan{at}", f"192.168.{at}.2/24")
        ip(f"route add default via 192.168.{at}.1 metric {at}")
    with checked_tunnel(tmp_path, endpoint="") as check:
        assert not check()
        assert "via 192.168.2.1 dev wan2" in outer_route()
        assert "via" not in outer_route("192.168.2.9")


@in_namespace
def test_a_tunnel_over_ppp_with_a_wg_that_cannot_open_the_key_file(tmp_path: Path) -> None:
    """A mount hides the agent's directory from ``wg``, in place of Ubuntu's AppArmor profile."""
    confined = tmp_path / "wg"
    hidden = f'mount -t tmpfs none {tmp_path} && exec {shutil.which("wg")} "$@"'
    confined.write_text(f"#!/bin/sh\nexec unshare --mount sh -c '{hidden}' wg \"$@\"\n")
    confined.chmod(0o755)
    os.environ["PATH"] = f"{tmp_path}:{os.environ['PATH']}"
    add_raw_ip("wan2")
    with checked_tunnel(tmp_path) as check:
        assert not check()
        assert wireguard.read_all()["wg40001a"].public_key == wireguard.public_key(tmp_path / "key")
        assert "dev wan2" in outer_route()


@in_namespace
def test_probes_on_a_raw_ip_interface_are_not_counted_as_data() -> None:
    modem, data = add_raw_ip("wwan0"), CarriedData()
    number = socket.if_nametoindex("wwan0")
    with socket.socket(type=socket.SOCK_DGRAM) as prober:
        prober.sendto(bytes(60), ("198.51.100.2", 9))
    os.set_blocking(modem, True)
    os.write(modem, os.read(modem, 2000))
    data.add_sent(number, 60)
    data.add_received(number, 60)
    assert data.bytes_of(number) == (0, 0)


@in_namespace
def test_packets_are_retransmitted_over_a_raw_ip_interface() -> None:
    add_wire("w1", "192.0.2.1/24")
    modem, wire, replayer, sent = add_raw_ip("w2"), Wire("w1"), Replayer(), frame("10.1.1.10", 7)
    replayer.start()
    replayer.reconcile([two_links()])

    def has_arrived() -> bool:
        wire.send(sent)
        replayer.replay(two_links(), "one", [Move(1, "one", "two")], 0)
        return bool(select.select([modem], [], [], 0.1)[0]) and os.read(modem, 2000)[12:24] == sent[26:38]

    wait_until(has_arrived, "the packet arrives without an Ethernet header")
    replayer.stop()


def test_kernel_wireguard_counts_padding_tag_and_header() -> None:
    """The sizes follow from the driver's source; they are not measured."""
    link = Link("wg0", 5, "", 1420, False, True, True, False, 0, "", kind="wireguard")
    assert [counted_bytes(link, size) for size in (88, 96, 1419)] == [(128, 112), (128, 112), (1452, 1436)]
    assert counted_bytes(replace(link, kind="tun"), 88) == (88, 88)
