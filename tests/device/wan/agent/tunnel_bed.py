"""Two gateways with WireGuard tunnels, one of them behind NAT."""

import asyncio
import os
import shutil
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from apps.wan.agent.gateway import Gateway
from nfvportal.datapath.linux.syscalls import CLONE_NEWNET, unshare, write_sysctls
from tests.device.in_namespace import ip
from tests.support.waiting import wait_until
from tests.unit.wan.agent.specs import GATEWAY, Context, changed

needs_wireguard = pytest.mark.skipif(
    not shutil.which("wg") or not os.access("/dev/net/tun", os.R_OK | os.W_OK),
    reason="needs wireguard-tools and /dev/net/tun, which only root may open",
)
PORTS = {"fiber": 40_001, "lte": 40_002}
HEADQUARTERS = "203.0.113.10"
NAT = """
table ip nat {
  chain postrouting {
    type nat hook postrouting priority srcnat
    ip saddr 192.168.1.0/24 snat to 203.0.113.1
    ip saddr 192.168.2.0/24 snat to 203.0.113.2
    ip saddr 192.168.3.0/24 snat to 203.0.113.3
  }
}
"""


def spec_of(side: str, peer_key: str) -> dict[str, Any]:
    """Return the spec of one gateway, as the portal sends it once the peer's key is known, or before."""
    own, other = (0, 1) if side == "a" else (1, 0)
    links = [
        {
            "name": name,
            "interface": f"wg{port}{side}",
            "local": f"169.254.0.{2 * at + own}",
            "peer": f"169.254.0.{2 * at + other}",
            "rate_bps": 10_000_000,
            "tunnel": {
                "underlay": f"eth{at}" if side == "a" else "eth0",
                "port": port,
                "endpoint": HEADQUARTERS if side == "a" else "",
                "peer_key": peer_key,
            },
        }
        for at, (name, port) in enumerate(PORTS.items(), 1)
    ]
    home = {"1": "fiber", "2": "lte"}
    probe = {**GATEWAY["probe"], "interval_ms": 50, "multiplier": 10}
    both = {"side": side, "links": links, "home": home, "map": home, "probe": probe}
    return {**changed(GATEWAY, ("remote_prefixes",), ["10.2.0.0/24"] if side == "a" else []), **both}


class Kept(Context):
    """A context with a folder of its own."""

    def __init__(self, folder: Path) -> None:
        super().__init__()
        folder.mkdir()
        self.state_dir = folder  # type: ignore[misc]


async def joined(side: str, folder: Path) -> Gateway:
    """Return a gateway that has told its public key and heard the other's, by files in place of the portal."""
    gateway = Gateway(Kept(folder / side))
    await gateway.apply(spec_of(side, ""))
    (folder / f"{side}.part").write_text(tunnels(gateway)[0]["public_key"])
    (folder / f"{side}.part").rename(folder / f"{side}.pub")
    other = folder / ("b.pub" if side == "a" else "a.pub")
    await asyncio.to_thread(wait_until, other.exists, "the other end has told its key")
    await gateway.apply(spec_of(side, other.read_text()))
    return gateway


def tunnels(gateway: Gateway) -> Any:
    return gateway.snapshot()["tunnels"]


def states(gateway: Gateway) -> dict[str, str]:
    pairs: Any = gateway.snapshot()["pairs"]
    return {link["name"]: link["state"] for link in pairs[0]["links"]}


@contextmanager
def elsewhere(live: Callable[[Callable[[], object]], None]) -> Iterator[tuple[int, Callable[[], object]]]:
    """Let a process with a network of its own live until the block ends; yield its number, and what starts it.

    Args:
        live: gets a function that waits for the end of the block.
    """
    (ready, is_ready), (go, end) = os.pipe(), os.pipe()
    pid = os.fork()
    if pid == 0:
        try:
            os.close(end)
            unshare(CLONE_NEWNET)
            write_sysctls({"net/mptcp/enabled": "1"})
            os.write(is_ready, b"1")
            os.read(go, 1)
            live(lambda: os.read(go, 1))
        finally:
            os._exit(0)
    os.read(ready, 1)
    os.close(go)
    try:
        yield pid, lambda: os.write(end, b"1")
    finally:
        os.close(end)
        os.waitpid(pid, 0)


def inside(pid: int, *commands: str, text: str = "") -> None:
    """Run commands in the network of a process."""
    for command in commands:
        subprocess.run(["nsenter", "-t", str(pid), "-n", *command.split()], check=True, input=text, text=True)


def wire(branch: int, router: int) -> None:
    """Lay the branch's two ways to the Internet, and the headquarters' one."""
    ip(f"link add eth0 type veth peer name h0 netns {router}")
    for command in (
        f"address add {HEADQUARTERS}/24 dev eth0",
        "link set eth0 up",
        "address add 10.2.0.1/32 dev lo",
    ):
        ip(command)
    inside(router, "ip address add 203.0.113.1/24 dev h0", "ip address add 203.0.113.2/24 dev h0")
    inside(
        router,
        "ip address add 203.0.113.3/24 dev h0",
        "ip link set h0 up",
        "sysctl -qw net.ipv4.ip_forward=1",
    )
    inside(router, "nft -f -", text=NAT)
    inside(branch, "ip link set lo up", "ip address add 10.1.1.1/24 dev lo")
    for at in (1, 2):
        inside(branch, f"ip link add eth{at} type veth peer name b{at} netns {router}")
        inside(router, f"ip address add 192.168.{at}.1/24 dev b{at}", f"ip link set b{at} up")
        inside(branch, f"ip address add 192.168.{at}.2/24 dev eth{at}", f"ip link set eth{at} up")
        inside(branch, f"ip route add default via 192.168.{at}.1 dev eth{at} metric {at}")
