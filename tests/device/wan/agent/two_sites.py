"""A branch and a headquarters with most features on, each a gateway process in a namespace, across a NAT router."""

import asyncio
import json
import logging
import os
import re
import socket
import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from apps.wan.agent.gateway import Gateway
from apps.wan.agent.shared import wireguard
from nfvportal.datapath.linux.syscalls import inside_network
from tests.device.wan.agent.tunnel_bed import NAT, Kept, elsewhere, inside, spec_of
from tests.support.waiting import wait_until
from tests.unit.wan.agent.specs import CLASSES, PROXY

# Provider interface -> network, the gateway's host number, and where its default route is.
PROVIDERS = {
    "eth0": ("203.0.113", 10, "metric 1"),
    "eth1": ("192.168.1", 2, "metric 1"),
    "eth2": ("192.168.2", 2, "table 102"),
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


@dataclass(frozen=True)
class Site:
    """One gateway, as seen from outside."""

    side: str
    pid: int
    folder: Path

    def run(self, script: str, *, check: bool = True) -> str:
        """Return the output of a shell script on the gateway."""
        command = ["nsenter", "-t", str(self.pid), "-n", "sh", "-ec" if check else "-c", script]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        assert not (check and done.returncode), f"{script}: {done.stderr}"
        return done.stdout

    def udp_socket(self, address: str) -> socket.socket:
        """Return a socket at one of the gateway's addresses."""
        with Path(f"/proc/{self.pid}/ns/net").open("rb") as namespace, inside_network(namespace.fileno()):
            opened = socket.socket(type=socket.SOCK_DGRAM)
        opened.bind((address, 0))
        opened.settimeout(0.2)
        return opened

    def state(self) -> list[str]:
        """Return the kernel's state as the system's own tools show it."""
        lines = VARYING.sub(" ", self.run(STATE, check=False)).splitlines()
        return sorted(line for line in lines if not re.match(rf"wg\d+[^\d{self.side}]", line))

    def report(self) -> Any:
        """Return the role's latest snapshot, with its ``repairs``."""
        return json.loads((self.folder / f"{self.side}.json").read_text())

    def is_healthy(self, *, may_have_stalled: bool = False) -> bool:
        """Whether both links work, and each carries its own subnet.

        An interruption that ends before it counts as a failure is a stall. The link is then correctly reported as
        "pausing" for 10 s, or for a minute after several, although the map shows that its traffic is back.
        """
        report, working = self.report(), ("up", "pausing") if may_have_stalled else ("up",)
        is_up = [link["state"] in working for link in report["links"]] == [True, True]
        return is_up and report["map"] == {"1": "fiber", "2": "lte"} and not report["problem"]

    def plug(self, name: str) -> None:
        """Create a provider interface, wired to the router in the caller's namespace."""
        inside(
            os.getpid(),
            f"ip link add to-{name} up type veth peer name {name} netns {self.pid}",
            *(
                f"ip address add {PROVIDERS[name][0]}.{host}/24 dev to-{name}"
                for host in ((1, 2) if name == "eth0" else (1,))
            ),
        )
        self.configure(name)

    def configure(self, name: str, host: int = 0) -> None:
        """Bring a provider interface up, as a network manager does."""
        network, usual, place = PROVIDERS[name]
        self.run(
            f"ip link set {name} up; ip address replace {network}.{host or usual}/24 dev {name}\n"
            f"ip route replace default via {network}.1 dev {name} {place}"
        )


def _spec(side: str, peer_key: str) -> dict[str, Any]:
    voice, other, backup = CLASSES
    far_proxy = {"hosts": PROXY["peer_hosts"], "peer_hosts": PROXY["hosts"], "addresses": [PROXY["peer"]]}
    return spec_of(side, peer_key) | {
        "classes": [voice | {"copies": "always"}, other, backup | {"avoids": ["lte"]}],
        "proxy": PROXY if side == "a" else far_proxy,
        "disjoint_paths": True,
        "internet": {"mode": "local", "targets": ["203.0.113.1"]}
        if side == "a"
        else {"mode": "headquarters"},
        "hold_down": {"clean_count": 2, "base_s": 0, "max_s": 0},
    }


def _serve(context: Kept, spec: dict[str, Any], wait: Callable[[], object]) -> None:
    async def serve() -> None:
        gateway, ended = Gateway(context), asyncio.ensure_future(asyncio.to_thread(wait))
        part = context.state_dir.with_suffix(".part")
        try:
            await gateway.apply(spec)
            while not ended.done():
                repairs = [data for event, data in context.events if event == "wan.state_repaired"]
                part.write_text(json.dumps({**gateway.snapshot(), "repairs": repairs}))
                part.replace(part.with_suffix(".json"))
                await asyncio.sleep(0.05)
        except Exception:
            logging.getLogger(__name__).exception("the gateway failed")
        finally:
            await gateway.withdraw()
            await gateway.close()

    log = context.state_dir.with_suffix(".log")
    logging.basicConfig(filename=log, level=logging.INFO, format="%(asctime)s %(message)s", force=True)
    asyncio.run(serve())


@contextmanager
def two_sites(folder: Path) -> Iterator[tuple[Site, Site]]:
    """Yield branch and headquarters, both with strict reverse-path filters. The caller's namespace is the router."""
    inside(os.getpid(), "sysctl -qw net.ipv4.ip_forward=1", "nft -f -", text=NAT)
    contexts = {side: Kept(folder / side) for side in "ab"}
    keys = {side: wireguard.public_key(folder / side / "wireguard.key") for side in "ab"}
    sites = {}
    with ExitStack() as stack:
        for side, peer, lans, providers in (
            ("b", "a", ["10.2.0"], ["eth0"]),
            ("a", "b", ["10.1.1", "10.1.2"], ["eth1", "eth2"]),
        ):
            pid, start = stack.enter_context(
                elsewhere(partial(_serve, contexts[side], _spec(side, keys[peer])))
            )
            site = sites[side] = Site(side, pid, folder)
            site.run("sysctl -qw net.ipv4.conf.all.rp_filter=1; ip link set lo up")
            site.run("ip link add lan0 up type veth peer name hosts; ip link set hosts up")
            site.run(";".join(f"ip address add {lan}.1/24 dev lan0" for lan in lans))
            for name in providers:
                site.plug(name)
            start()
            wait_until((folder / f"{side}.json").exists, "the gateway runs")
        wait_until(lambda: all(site.is_healthy() for site in sites.values()), "all links are up")
        yield sites["a"], sites["b"]
