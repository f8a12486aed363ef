"""Random disturbances of two running gateways: after each, the kernel's state returns and both links work.

With ``-s`` the test prints the times to repair.
"""

import os
import random
import re
import signal
import statistics
import time
from collections import Counter
from pathlib import Path

import pytest

from tests.bed.network import SOCKETS, inside, ip, on, wire
from tests.bed.offline_wan import SHORT_TIMERS, link_states, needs_root_and_wireguard, offline_wan, wait_proxy
from tests.bed.processes import run
from tests.bed.traffic import open_socket, passes
from tests.bed.wan_specs import HUB, PORTS, ROLE, with_most_features
from tests.support.examples import repetitions
from tests.support.waiting import wait_until

pytestmark = needs_root_and_wireguard
SEED = 1
# Provider interface -> the provider's port, its network, the gateway's host number, and where its default route is.
UPLINKS = {
    "eth0": ("hq", "203.0.113", 10, ""),
    "eth1": ("fiber", "192.168.1", 2, ""),
    "eth2": ("lte", "192.168.2", 2, "table 102"),
}
STATE = """
ip rule; ip -4 route show table all; ip nexthop; ip -4 -brief address; ip mptcp endpoint; ip mptcp limits
nft --stateless list ruleset
for name in $(wg show interfaces); do
  ip link show $name | grep -o 'wg.*mtu [0-9]*'; tc class show dev $name; tc qdisc show dev $name
done
for what in public-key fwmark allowed-ips persistent-keepalive; do wg show all $what; done
cd /proc/sys/net/ipv4; grep . ip_forward nexthop_compat_mode tcp_notsent_lowat conf/wg*/forwarding conf/[ew]*/rp_filter
"""
# Numbers that the kernel assigns, counters, and queue lengths, which follow the measured round-trip time.
VARYING = re.compile(r"@if\d+ *|\b[89a-f][0-9a-f]{3}:|direct_packets_stat \d+|limit \d+K?b|refcnt \d+")


def shell(site, script, *, may_fail=False):
    return run(*inside(site.machine, "sh", "-c" if may_fail else "-ec", script), may_fail=may_fail)


def kernel_state(site):
    """Return a gateway's state as the system's own tools show it."""
    return sorted(VARYING.sub(" ", shell(site, STATE, may_fail=True)).splitlines())


def bring_up(site, provider, host=0):
    """Configure a provider interface, as a network manager does."""
    _, network, usual, place = UPLINKS[provider]
    ip(
        site.machine,
        f"link set {provider} up",
        f"address replace {network}.{host or usual}/24 dev {provider}",
    )
    ip(site.machine, f"route replace default via {network}.1 dev {provider} {place}")


def _flap(site, provider, _):
    shell(site, f"ip link set {provider} down; sleep 0.1")
    bring_up(site, provider)


def _replug(site, provider, _):
    port, network, *_ = UPLINKS[provider]
    ip(site.machine, f"link delete {provider}")
    wait_until(
        lambda: f"{provider} does not exist" in str(site.state(ROLE)["tunnels"]), "the cause is reported"
    )
    wire("net", port, site.machine, provider)
    ip(
        "net",
        *(f"address add {network}.{host}/24 dev {port}" for host in (1, 2) if host == 1 or port == "hq"),
    )
    bring_up(site, provider)


def _renumber(site, provider, _):
    ip(site.machine, f"-4 address flush dev {provider}")
    bring_up(site, provider, 77)
    if site.device == "a":
        wait_until(
            lambda: ".77 " in ip(site.machine, "route show table all proto 201"), "the new address is used"
        )
    ip(site.machine, f"-4 address flush dev {provider}")
    bring_up(site, provider)


def _kill(site, _, tunnel):
    if not Path(SOCKETS, site.machine, f"{tunnel}.sock").exists():  # kernel WireGuard has no process
        ip(site.machine, f"link delete {tunnel}")
        return
    pid = run(
        "pgrep", "--ns", str(site.process.pid), "--nslist", "net", "-xf", f"(.*/)?wireguard-go {tunnel}"
    )
    show_index = f"ip -o link show {tunnel} | cut -d: -f1"
    index = shell(site, show_index)
    os.kill(int(pid), signal.SIGKILL)
    wait_until(lambda: shell(site, show_index) != index, "the interface is gone")


DISTURBANCES = {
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


def _wait_for_state(site, expected, what):
    try:
        wait_until(lambda: kernel_state(site) == expected, what, every_s=0.1)
    except AssertionError:
        found, wanted = Counter(kernel_state(site)), Counter(expected)
        pytest.fail(f"{what}: missing {list(wanted - found)}, unexpected {list(found - wanted)}")


def _has_separate_providers():
    endpoints = (on("b-gw", f"wg show wg{port}b endpoints") for port in PORTS.values())
    return [each.rpartition(":")[0][-1:] for each in endpoints] == ["1", "2"]


def _is_healthy(site):
    """Whether both links work. After an interruption that was too short to be a failure, a link is "pausing"."""
    states = link_states(site)
    return (
        len(states) == 2
        and set(states.values()) <= {"up", "pausing"}
        and not site.state(ROLE)["pairs"][0]["problem"]
    )


def _carries_traffic():
    for address in ("10.1.1.1", "10.1.2.1"):
        with open_socket("a-gw", address=address) as client, open_socket("b-gw", address=HUB) as server:
            client.connect(server.getsockname())
            server.connect(client.getsockname())
            if not (passes(client, server) and passes(server, client)):
                return False
    return True


def _is_settled(site):
    report = site.state(ROLE)
    has_providers = all(each["state"] == "up" for each in report.get("providers", ()))
    is_at_home = (
        bool(report) and report["pairs"][0]["map"] == {"1": "fiber", "2": "lte"} and _is_healthy(site)
    )
    return has_providers and is_at_home and all(each["is_up"] for each in report["tunnels"])


@pytest.mark.long
def test_the_kernel_state_returns_after_every_disturbance():
    chance = random.Random(SEED)
    names = list(DISTURBANCES) * repetitions(1, long=5)
    chance.shuffle(names)
    times_s = {"state": [], "links": []}
    timers = None if len(names) > len(DISTURBANCES) else SHORT_TIMERS  # a long run times the shipped ones
    with offline_wan(has_nat=True, timers=timers) as wan:
        sites = wan.branch, wan.headquarters
        on("b-gw", "sysctl -qw net.ipv4.conf.all.rp_filter=1")
        wan.configure(has_proxy=True, targets=["203.0.113.1"], edit=with_most_features)
        wait_proxy()
        wait_until(lambda: all(map(_is_settled, sites)), "tunnels and providers are up")
        expected = {site: kernel_state(site) for site in sites}
        assert not any(site.events("wan.state_repaired") for site in sites), (
            "a first installation is no repair"
        )
        for name in names:
            site, at = chance.choices(sites, weights=(2, 1))[0], chance.choice((1, 2))
            provider, tunnel = f"eth{at if site.device == 'a' else 0}", f"wg4000{at}{site.device}"
            disturb, what = DISTURBANCES[name], f"{name} ({provider}, {tunnel})"
            if isinstance(disturb, str):
                queues = f"nfvq4000{at}up" if site.device == "a" else tunnel
                shell(site, disturb.format(provider=provider, tunnel=tunnel, queues=queues))
            else:
                disturb(site, provider, tunnel)
            began_s = time.monotonic()
            _wait_for_state(site, expected[site], what)
            times_s["state"].append(time.monotonic() - began_s)
            wait_until(
                lambda: _carries_traffic() and _has_separate_providers() and all(map(_is_healthy, sites)),
                f"links after {what}",
            )
            times_s["links"].append(time.monotonic() - began_s)
            print(f"{what}: {times_s['state'][-1]:.2f} s, links {times_s['links'][-1]:.2f} s", flush=True)
        assert wan.branch.events("wan.state_repaired")
    for name, each in times_s.items():
        print(f"{name}: median {statistics.median(each):.2f} s, maximum {max(each):.2f} s", flush=True)
