"""Topologies: a branch and a headquarters with real agents, and without a portal.

    host  -- a-gw =(fiber, lte)= net -- b-gw        offline_wan: WireGuard tunnels across an Internet
    guest --/

    host -- a-gw =(wan1, wan2)= b-gw -- server      add_direct_wan: two cables

``net`` is both providers and the servers. Without NAT, a server sees which uplink a connection used.
The port of ``guest`` has no addresses.
"""

import os
import shutil
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from itertools import product
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from apps.wan.shared.agent import wireguard
from nfvportal.datapath.linux.netlink import Netlink
from tests.bed.lines import Lines
from tests.bed.network import (
    NAME_SERVER,
    Host,
    add_machines,
    at,
    attach,
    ip,
    nft,
    on,
    private_namespaces,
    wire,
)
from tests.bed.offline import AgentFiles, OfflineAgent
from tests.bed.traffic import seen_as
from tests.bed.wan_specs import HEADQUARTERS, HUB, ROLE, SERVER, site_specs
from tests.support.waiting import wait_until
from tests.unit.wan.agent.specs import GATEWAY

FIBER, LTE, HOST, PRIVATE_SERVER = "192.168.1.2", "192.168.2.2", "10.1.1.10", "10.99.0.1"
PORT, VOICE_PORT, BACKUP_PORT = 8000, 5060, 873
# A gateway's public address -> the port of ``net`` that leads to it.
PROVIDERS = {FIBER: "fiber", LTE: "lte", HEADQUARTERS: "hq"}
LINK_OF = {"eth1": "fiber", "eth2": "lte"}
# For tests that would otherwise wait out timers that no spec sets.
SHORT_TIMERS = {
    "apps.wan.uplinks.engine.provider_health.HOLD_DOWNS_S": (1.0,),
    "apps.wan.diagnostics.agent.checks.part.WATCH_EVERY_S": 2.0,
    "apps.wan.gateway.agent.role.RECONCILE_EVERY_S": 2.0,
    "apps.wan.internet.agent.providers.MTU_INTERVAL_S": dict.fromkeys(product((False, True), repeat=2), 2.0),
    "apps.wan.lan.agent.networks.name_servers.MISS_COUNT": 1,
    "apps.wan.lan.agent.networks.name_servers.TIMEOUT_S": 1.0,
    "apps.wan.lan.agent.usage.part.REPORT_EVERY_S": 0.5,
}

needs_root_and_wireguard = pytest.mark.skipif(
    os.geteuid() != 0 or not shutil.which("wg"), reason="needs root and wireguard-tools"
)


class OfflineWan:
    """The agents of both gateways. They start with their first desired state."""

    def __init__(self, folder: Path, lines: Lines | None, timers: dict | None) -> None:
        self.branch = OfflineAgent("a", folder / "a", "a-gw")
        self.headquarters = OfflineAgent("b", folder / "b", "b-gw")
        self.agents = {"b": self.headquarters, "a": self.branch}
        self.keys = {side: _public_key(agent) for side, agent in self.agents.items()}
        self.lines = lines
        self._under = with_constants(timers) if timers else ()

    def want(self, mode: str | None = "local", **settings) -> None:
        """Give the agents the specs of ``site_specs``, without waiting."""
        specs = site_specs(self.keys, mode, **settings)
        for side, agent in self.agents.items():
            agent.want(ROLE, specs[side])
            if agent.process is None:
                agent.start("--roles", ROLE, under=self._under)

    def configure(self, mode: str | None = "local", **settings) -> None:
        """Give the agents the specs of ``site_specs``, and wait until both have applied them."""
        self.want(mode, **settings)
        for agent in self.agents.values():
            agent.wait_applied()

    def providers(self) -> list[dict]:
        """Return what the branch has reported last about its providers."""
        return self.branch.state(ROLE).get("providers", [])

    def wait_providers(self, **states: str) -> None:
        wait_until(
            lambda: {LINK_OF[row["uplink"]]: row["state"] for row in self.providers()} == states,
            f"providers: {states}",
        )

    def active_provider(self) -> str:
        """Return the link that carries local break-out."""
        return next(LINK_OF[row["uplink"]] for row in self.providers() if row["is_active"])


def with_constants(constants: dict[str, object]) -> tuple[str, ...]:
    """Return ``under`` for an agent whose timers differ. A name is the dotted path of a module's constant."""
    program = f"""
import runpy, sys
from unittest.mock import patch
for name, value in {constants!r}.items():
    patch(name, value).start()
del sys.argv[1:4]
runpy.run_module("nfvportal.agent", run_name="__main__", alter_sys=True)
"""
    return (sys.executable, "-c", program)


def _public_key(agent: OfflineAgent) -> str:
    (agent.folder / ROLE).mkdir()
    return wireguard.public_key(agent.folder / ROLE / "wireguard.key")


@contextmanager
def offline_wan(
    *, has_nat: bool = False, lines: dict | None = None, timers: dict | None = None
) -> Iterator[OfflineWan]:
    """Yield the tunnelled WAN in a private bed. No agent runs yet.

    Args:
        has_nat: the headquarters sees the network 192.168.N.0/24 as 203.0.113.N.
        lines: the shape of an emulated line to each provider, in place of a cable.
        timers: the agents' constants that differ from the shipped ones, such as ``SHORT_TIMERS``.
    """
    with TemporaryDirectory(prefix="nfvwan-") as folder, private_namespaces(), ExitStack() as stack:
        add_machines("host", "guest", "a-gw", "net", "b-gw")
        wan = OfflineWan(Path(folder), lines and stack.enter_context(Lines()), timers)
        _add_internet(wan.lines)
        _add_sites()
        if has_nat:
            _add_nat()
        if lines:
            wan.lines.lay(**lines)
        for agent in wan.agents.values():
            stack.enter_context(agent)
        yield wan


def _add_internet(lines: Lines | None) -> None:
    for number, name in enumerate(("fiber", "lte"), 1):
        (lines.wire if lines else wire)("net", name, "a-gw", f"eth{number}")
        ip("net", f"address add 192.168.{number}.1/24 dev {name}")
        ip("a-gw", f"address add 192.168.{number}.2/24 dev eth{number}")
    ip("a-gw", "route add default via 192.168.1.1", "route add default via 192.168.2.1 table 102")
    attach("b-gw", "eth0", f"{HEADQUARTERS}/24", "net", "hq", "203.0.113.1")
    ip("net", *(f"address add {address} dev lo" for address in (SERVER, PRIVATE_SERVER, NAME_SERVER)))
    ip("net", f"route add 10.1.0.0/16 via {FIBER}")  # so that a leak would get a reply
    on("net", "sysctl -qw net.ipv4.ip_forward=1 net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.hq.rp_filter=0")


def _add_sites() -> None:
    attach("host", "eth0", f"{HOST}/24", "a-gw", "lan0", "10.1.1.1")
    wire("a-gw", "lan1", "guest", "eth0")
    on("guest", "sysctl -qw net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.eth0.rp_filter=0")
    on("a-gw", "ip address add 10.1.2.1/24 dev lan0", "sysctl -qw net.ipv4.conf.all.rp_filter=1")
    ip("b-gw", f"address add {HUB}/24 dev lo")


def _add_nat() -> None:
    ip("net", "address add 203.0.113.2/24 dev hq", "address add 203.0.113.3/24 dev hq")
    rules = "".join(f"ip saddr 192.168.{number}.0/24 snat to 203.0.113.{number}; " for number in (1, 2, 3))
    nft("net", f"table ip nat {{ chain out {{ type nat hook postrouting priority srcnat; {rules} }}; }}")


def add_direct_wan(token_bucket: str) -> None:
    """Add the machines with direct links. Each end of a link sends through a ``tbf`` with these parameters."""
    add_machines("host", "a-gw", "b-gw", "server")
    for link in GATEWAY["links"]:
        port = link["interface"]
        attach("a-gw", port, f"{link['local']}/30", "b-gw", port, link["peer"], is_default=False)
        for gateway in ("a-gw", "b-gw"):
            on(gateway, f"tc qdisc add dev {port} root tbf {token_bucket}")
    attach("host", "lan0", f"{HOST}/24", "a-gw", "lan0", "10.1.1.1")
    ip("a-gw", "address add 10.1.2.1/24 dev lan0")
    attach("server", "lan0", "10.2.0.10/24", "b-gw", "lan0", HUB)


def link_states(agent: AgentFiles) -> dict[str, str]:
    """Return the state of each link in a gateway's latest samples."""
    return {row["link"]: row["state"] for row in agent.rows(ROLE, "rtt_ms") if "link" in row}


def wait_proxy() -> None:
    """Wait until the branch's TCP proxy takes connections."""
    wait_until(lambda: "127.78." in on("a-gw", "ss -Htln"), "the proxy listens")


def public_address(port: int = PORT, server: str = SERVER, wait_s: float = 0.2) -> str:
    """Return the source of a new TCP connection of the host, as a server on the Internet sees it; or nothing."""
    return seen_as(Host("host"), Host("net"), server, port, wait_s=wait_s)


def received_bytes(ports: tuple[str, ...] = ("eth1", "eth2")) -> list[int]:
    """Return the byte counters of the branch's uplinks."""
    with at("a-gw"), Netlink() as kernel:
        counters = kernel.counters()
    return [counters[port].rx_bytes for port in ports]
