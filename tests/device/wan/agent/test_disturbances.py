"""Random disturbances of two running gateways: after each, the kernel's state returns and both links work.

With ``-s`` the test prints the times to repair.
"""

import os
import random
import shutil
import signal
import statistics
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.device.in_namespace import in_namespace
from tests.device.wan.agent.tunnel_bed import PORTS
from tests.device.wan.agent.two_sites import Site, two_sites
from tests.support.examples import repetitions
from tests.support.waiting import wait_until

pytestmark = pytest.mark.skipif(
    os.geteuid() != 0 or not shutil.which("wg"), reason="needs root and wireguard-tools"
)
SEED = 1


def _flap(site: Site, provider: str, _: str) -> None:
    site.run(f"ip link set {provider} down; sleep 0.1")
    site.configure(provider)


def _replug(site: Site, provider: str, _: str) -> None:
    site.run(f"ip link delete {provider}")
    wait_until(lambda: f"{provider} does not exist" in str(site.report()["tunnels"]), "the cause is reported")
    site.plug(provider)


def _renumber(site: Site, provider: str, _: str) -> None:
    site.run(f"ip -4 address flush dev {provider}")
    site.configure(provider, 77)
    if site.side == "a":
        wait_until(lambda: ".77 " in site.run("ip route show table all proto 201"), "the new address is used")
    site.run(f"ip -4 address flush dev {provider}")
    site.configure(provider)


def _kill(site: Site, _: str, tunnel: str) -> None:
    pid = site.run(f"pgrep --ns {site.pid} --nslist net -xf '(.*/)?wireguard-go {tunnel}'", check=False)
    if not Path(f"/run/wireguard/{tunnel}.sock").exists():  # kernel WireGuard has no process
        site.run(f"ip link delete {tunnel}")
        return
    index = site.run(f"ip -o link show {tunnel} | cut -d: -f1")
    os.kill(int(pid), signal.SIGKILL)
    wait_until(lambda: site.run(f"ip -o link show {tunnel} | cut -d: -f1") != index, "the interface is gone")


DISTURBANCES: dict[str, str | Callable[[Site, str, str], None]] = {
    "flap": _flap,
    "flush ruleset": "nft flush ruleset",
    "delete rules": "for n in $(ip rule | cut -d: -f1 | grep -vxE '0|3276[67]'); do ip rule delete priority $n; done",
    "kill wireguard-go": _kill,
    "remove provider": _replug,
    "change queue": "tc class change dev {queues} parent 4e46:10 classid 4e46:11 htb rate 1kbit",
    "sysctls": "sysctl -w net.ipv4.ip_forward=0 net.ipv4.conf.{provider}.rp_filter=1",
    "renumber": _renumber,
    "delete tunnel": "ip link delete {tunnel}",
    "tunnel down": "ip link set {tunnel} down",
    "tunnel MTU": "ip link set {tunnel} mtu 1300",
    "tunnel address": "ip address flush dev {tunnel}",
    "remove peer": "wg set {tunnel} peer $(wg show {tunnel} peers) remove",
    "change mark": "wg set {tunnel} fwmark 7",
    "flush nexthops": "ip nexthop flush",
    "flush routes": "for n in $(seq 200 209); do ip -4 route flush table all proto $n; done",
    "empty tables": "nft list tables | sed 's/^/flush /' | nft -f -",
    "empty map": "nft flush map ip nfvportal_wan_copies ways",
    "delete queues": "tc qdisc delete dev {queues} root",
    "delete queue device": "ip link delete {queues}",
    "MPTCP": "ip mptcp endpoint flush; ip mptcp limits set subflows 1; sysctl -w net.ipv4.tcp_notsent_lowat=1",
}


def _wait_for_state(site: Site, expected: list[str], what: str) -> None:
    try:
        wait_until(lambda: site.state() == expected, what, every_s=0.1)
    except AssertionError:
        found, wanted = Counter(site.state()), Counter(expected)
        pytest.fail(f"{what}: missing {list(wanted - found)}, unexpected {list(found - wanted)}")


def _has_separate_providers(branch: Site, headquarters: Site) -> bool:
    sources = [
        headquarters.run(f"wg show wg{port}b endpoints").rpartition(":")[0][-1:] for port in PORTS.values()
    ]
    is_healthy = all(site.is_healthy(may_have_stalled=True) for site in (branch, headquarters))
    return sources == ["1", "2"] and is_healthy


def _carries_traffic(branch: Site, headquarters: Site) -> bool:
    for address in ("10.1.1.1", "10.1.2.1"):
        with branch.udp_socket(address) as client, headquarters.udp_socket("10.2.0.1") as server:
            try:
                client.sendto(b"x", server.getsockname())
                server.sendto(*server.recvfrom(1))
                client.recv(1)
            except OSError:
                return False
    return True


def _is_settled(site: Site) -> bool:
    report = site.report()
    has_providers = all(each["state"] == "up" for each in report.get("providers", ()))
    return has_providers and all(each["is_up"] for each in report["tunnels"])


@in_namespace
def test_the_kernel_state_returns_after_every_disturbance(tmp_path: Path) -> None:
    chance = random.Random(SEED)
    names = list(DISTURBANCES) * repetitions(1, long=5)
    chance.shuffle(names)
    times_s: dict[str, list[float]] = {"state": [], "links": []}
    with two_sites(tmp_path) as sites:
        wait_until(lambda: all(map(_is_settled, sites)), "tunnels and providers are up")
        expected = {site: site.state() for site in sites}
        assert [site.report()["repairs"] for site in sites] == [[], []], "a first installation is no repair"
        for name in names:
            site, at = chance.choices(sites, weights=(2, 1))[0], chance.choice((1, 2))
            provider, tunnel = f"eth{at if site.side == 'a' else 0}", f"wg4000{at}{site.side}"
            disturb, what = DISTURBANCES[name], f"{name} ({provider}, {tunnel})"
            if isinstance(disturb, str):
                queues = f"nfvq4000{at}up" if site.side == "a" else tunnel
                site.run(disturb.format(provider=provider, tunnel=tunnel, queues=queues))
            else:
                disturb(site, provider, tunnel)
            began_s = time.monotonic()
            _wait_for_state(site, expected[site], what)
            times_s["state"].append(time.monotonic() - began_s)
            wait_until(
                lambda: _carries_traffic(*sites) and _has_separate_providers(*sites), f"links after {what}"
            )
            times_s["links"].append(time.monotonic() - began_s)
            print(f"{what}: {times_s['state'][-1]:.2f} s, links {times_s['links'][-1]:.2f} s", flush=True)
        assert sites[0].report()["repairs"]
    for name, each in times_s.items():
        print(f"{name}: median {statistics.median(each):.2f} s, maximum {max(each):.2f} s", flush=True)
