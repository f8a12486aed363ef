"""A headquarters, two branches and two providers out of network namespaces, as operators have them.

    b1-host -- b1-gw == provider a, 50 Mbit/s a branch == hq-gw -- hq-host
                     == provider b, 20 Mbit/s a branch ==
    b2-host -- b2-gw == likewise                       ==

Each provider is one bridge, and so is each LAN. Agents reach the portal over a network of their own. Needs root.
"""

import contextlib
import fcntl
import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from typing import Final

from tests.support.host_addresses import addresses_changing

PREFIX: Final = "nfvsite-"
SITES: Final = ("hq", "b1", "b2")
PROVIDERS: Final = {"isp-a": "50mbit", "isp-b": "20mbit"}
DEVICES: Final = (*(f"{site}-{kind}" for site in SITES for kind in ("gw", "host")), "hq-gw2", "b2-gw2", "box")
BESIDE_BOX: Final = ("box-lan", "box-client", "box-client2", "box-web")
MANAGEMENT: Final = "nfvsite-mgmt"
PORTS: Final = {device: f"nfvsite{number}" for number, device in enumerate(DEVICES, 11)}
PORTAL_ADDRESS: Final = "10.255.7.1"
LANS: Final = {
    "hq": ("10.20.0.1/24",),
    "b1": ("10.11.1.1/24", "10.11.2.1/24"),
    "b2": ("10.12.1.1/24", "10.12.2.1/24"),
}
# wireguard-go refuses a tunnel whose name has a socket here, and a site's two gateways use the same names.
SOCKETS: Final = "/run/wireguard"
WITH_OWN_SOCKETS: Final = f'mkdir -p "$0" && mount --bind "$0" {SOCKETS} && exec "$@"'


def run(*command: str, may_fail: bool = False) -> str:
    """Run a command and return what it printed."""
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    assert may_fail or done.returncode == 0, f"{' '.join(command)}: {done.stderr}"
    return done.stdout


def inside(name: str, *command: str) -> tuple[str, ...]:
    """Return the command that runs another one on a device or at a provider."""
    apart = ("sh", "-c", WITH_OWN_SOCKETS, f"{SOCKETS}/{PREFIX}{name}") if "-gw" in name else ()
    return ("ip", "netns", "exec", f"{PREFIX}{name}", *apart, *command)


def ip(name: str, words: str) -> None:
    run("ip", "-n", f"{PREFIX}{name}", *words.split())


def wire(near: str, port: str, far: str, other: str) -> None:
    ip(near, f"link add {port} type veth peer name {other} netns {PREFIX}{far}")
    ip(near, f"link set {port} up")
    ip(far, f"link set {other} up")


def queues_set(latency: str) -> None:
    """Let the branches' access lines hold so much traffic before they drop."""
    for number, (provider, rate) in enumerate(PROVIDERS.items(), 1):
        for site in SITES[1:]:
            for name, port in ((provider, site), (f"{site}-gw", f"wan{number}")):
                words = f"tc qdisc replace dev {port} root tbf rate {rate} burst 8k latency {latency}"
                run(*inside(name, *words.split()))


@contextlib.contextmanager
def network(make: Callable[[], None] | None = None) -> Iterator[None]:
    """Make all of it, or the topology of ``make``, once no other test run has it; nothing is left after."""
    lock = os.open(tempfile.gettempdir(), os.O_RDONLY)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX)
        try:
            with addresses_changing():
                _remove()
                (make or _make)()
            yield
        finally:
            with addresses_changing():
                _remove()
    finally:
        os.close(lock)


def _make() -> None:
    for name in (*DEVICES, *PROVIDERS, *BESIDE_BOX):
        run("ip", "netns", "add", f"{PREFIX}{name}")
        ip(name, "link set lo up")
    for provider in PROVIDERS:
        ip(provider, "link add br0 type bridge")
        ip(provider, "link set br0 up")
    for number, site in enumerate(SITES, 1):
        gateway, host = f"{site}-gw", f"{site}-host"
        for wan, provider in enumerate(PROVIDERS, 1):
            wire(gateway, f"wan{wan}", provider, site)
            ip(provider, f"link set {site} master br0")
            ip(gateway, f"address add 172.31.{wan}.{number}/24 dev wan{wan}")
        ip(host, "link add eth0 up address 02:00:00:00:00:10 type bridge")
        wire(gateway, "lan0", host, "gw")
        ip(host, "link set gw master eth0")
        for address in LANS[site]:
            ip(gateway, f"address add {address} dev lan0")
        first = LANS[site][0].removesuffix("1/24")
        ip(host, f"address add {first}10/24 dev eth0")
        ip(host, f"route add default via {first}1")
    run("ip", "link", "add", MANAGEMENT, "type", "bridge")
    run("ip", "address", "add", f"{PORTAL_ADDRESS}/24", "dev", MANAGEMENT)
    run("ip", "link", "set", MANAGEMENT, "up")
    for number, (device, port) in enumerate(PORTS.items(), 11):
        run(*f"ip link add {port} type veth peer name mgmt0 netns {PREFIX}{device}".split())
        _join_management(port)
        ip(device, f"address add 10.255.7.{number}/24 dev mgmt0")
        ip(device, "link set mgmt0 up")
    queues_set("50ms")


def _join_management(port: str) -> None:
    """The port gets no link-local address: Chromium aborts its requests whenever this machine's addresses change."""
    run(*f"ip link set {port} addrgenmode none".split(), may_fail=True)  # IPv6 may be off
    run(*f"ip link set {port} master {MANAGEMENT} up".split())


def second_gateway_wire(site: str) -> None:
    """Put another machine beside a site's gateway, and give both addresses of their own."""
    second, number = f"{site}-gw2", SITES.index(site) + 1
    wire(second, "lan0", f"{site}-host", "gw2")
    ip(f"{site}-host", "link set gw2 master eth0")
    for wan, provider in enumerate(PROVIDERS, 1):
        wire(second, f"wan{wan}", provider, second)
        ip(provider, f"link set {second} master br0")
    for at, device in enumerate((f"{site}-gw", second), 2):
        ip(device, f"address add {LANS[site][0].removesuffix('1/24')}{at}/24 dev lan0")
        for wan in (1, 2):
            ip(device, f"address add 172.31.{wan}.{at}{number}/24 dev wan{wan}")


def box_wire() -> None:
    """Cable the machine ``box``: two clients and a switch at its ``lan0``, and a router and server at its ``wan0``."""
    ip("box-lan", "link add br0 up type bridge")
    for port, (device, interface) in enumerate(
        (("box", "lan0"), ("box-client", "eth0"), ("box-client2", "eth0"))
    ):
        wire(device, interface, "box-lan", f"port{port}")
        ip("box-lan", f"link set port{port} master br0")
    wire("box", "wan0", "box-web", "eth0")
    ip("box-web", "address add 198.51.100.10/32 dev lo")
    for number, client in enumerate(("box-client", "box-client2"), 10):
        ip(client, f"address add 10.1.0.{number}/24 dev eth0")
        ip(client, "route add default via 10.1.0.1")


def shop_wire(name: str, number: int) -> None:
    """Add a machine that reaches the portal, between ``NAME-client`` (10.1.0.10) and ``NAME-web`` (10.1.0.20)."""
    for space in (name, f"{name}-client", f"{name}-web"):
        run("ip", "netns", "add", f"{PREFIX}{space}")
    for port, host, last in (("lan0", f"{name}-client", 10), ("wan0", f"{name}-web", 20)):
        wire(name, port, host, "eth0")
        ip(host, f"address add 10.1.0.{last}/24 dev eth0")
    run(*f"ip link add nfv{name} type veth peer mgmt netns {PREFIX}{name}".split())
    _join_management(f"nfv{name}")
    ip(name, f"address add 10.255.7.{100 + number}/24 dev mgmt")
    ip(name, "link set mgmt up")


@contextlib.contextmanager
def cut_off(gateway: str) -> Iterator[None]:
    """Pull the cables of a gateway's LAN and links at once."""
    site, _, kind = gateway.partition("-")
    port = site if kind == "gw" else gateway
    with unplugged("isp-a", port), unplugged("isp-b", port), unplugged(f"{site}-host", kind):
        yield


def _remove() -> None:
    """Remove all of it, with what a killed test run has left: its processes would keep the networks."""
    for name in re.findall(rf"^{PREFIX}(\S+)", run("ip", "netns", "list"), re.MULTILINE):
        for process in run("ip", "netns", "pids", f"{PREFIX}{name}", may_fail=True).split():
            run("kill", "-KILL", process, may_fail=True)
        run("ip", "netns", "delete", f"{PREFIX}{name}", may_fail=True)
        shutil.rmtree(f"{SOCKETS}/{PREFIX}{name}", ignore_errors=True)
    for name in (MANAGEMENT, *PORTS.values()):
        run("ip", "link", "delete", name, may_fail=True)


@contextlib.contextmanager
def dropped(name: str, family: str, hook: str, *rules: str) -> Iterator[None]:
    """Drop the packets that match any of some rules of nftables."""
    table = f"{family} nfvsite_cut"
    chain = f"{table} cut"
    commands = [f"add table {table}", f"add chain {chain} {{ type filter hook {hook} priority 0; }}"]
    run(*inside(name, "nft", "; ".join([*commands, *(f"add rule {chain} {rule} drop" for rule in rules)])))
    try:
        yield
    finally:
        run(*inside(name, "nft", "delete", "table", *table.split()))


@contextlib.contextmanager
def unplugged(name: str, port: str) -> Iterator[None]:
    """Take the carrier of a port away."""
    ip(name, f"link set {port} down")
    try:
        yield
    finally:
        ip(name, f"link set {port} up")
