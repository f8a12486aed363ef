"""Two offline agents on an Internet of network namespaces, which has no connection to the machine's network.

    host  -- a =(fiber, lte)= net -- b
    guest --/

``net`` is both providers and the servers. It does no NAT, so a server sees which uplink a connection used.
The port of ``guest`` has no addresses.
"""

import contextlib
import ctypes
import json
import signal
import socket
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from nfvportal.datapath.linux.syscalls import CLONE_NEWNET
from tests.bed.network import MPTCP_ON, SOCKETS, WITH_OWN_SOCKETS
from tests.bed.processes import run
from tests.device.wan.agent.tunnel_bed import HEADQUARTERS, spec_of
from tests.support.journal import journal_of
from tests.support.waiting import PATIENCE_S, wait_until
from tests.unit.wan.agent.specs import CLASSES, PROXY

SERVER, UNREACHABLE, PRIVATE_SERVER = "192.0.2.6", "192.0.2.99", "10.99.0.1"
FIBER, LTE, HOST = "192.168.1.2", "192.168.2.2", "10.1.1.10"
RESOLVER = "192.0.2.53"  # the gateways' own name server
WITH_RESOLVER = f'echo nameserver {RESOLVER} >"$0.conf" && mount --bind "$0.conf" /etc/resolv.conf && '
PORT, VOICE_PORT, BACKUP_PORT = 8000, 5060, 873
WIRES = (
    (("host", "eth0", HOST), ("a", "lan0", "10.1.1.1")),
    (("a", "eth1", FIBER), ("net", "fiber", "192.168.1.1")),
    (("a", "eth2", LTE), ("net", "lte", "192.168.2.1")),
    (("b", "eth0", HEADQUARTERS), ("net", "hq", "203.0.113.1")),
    (("guest", "eth0", ""), ("a", "lan1", "")),
)
SETUP = {
    "host": ["ip route add default via 10.1.1.1"],
    "guest": ["sysctl -qw net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.eth0.rp_filter=0"],
    "a": [
        "ip address add 10.1.2.1/24 dev lan0",
        "ip route add default via 192.168.1.1",
        "ip route add default via 192.168.2.1 table 102",
        "sysctl -qw net.ipv4.conf.all.rp_filter=1",
    ],
    "b": ["ip route add default via 203.0.113.1", "ip address add 10.2.0.1/24 dev lo"],
    "net": [
        f"ip address add {SERVER} dev lo",
        f"ip address add {PRIVATE_SERVER} dev lo",
        f"ip address add {RESOLVER} dev lo",
        f"ip route add 10.1.0.0/16 via {FIBER}",  # so that a leak would get a reply
        "sysctl -qw net.ipv4.ip_forward=1 net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.hq.rp_filter=0",
    ],
}
GUEST_SUBNETS = [{"index": 3, "prefix": "10.1.3.0/24"}]
PROXIES = {
    "a": PROXY,
    "b": {
        "hosts": PROXY["peer_hosts"],
        "peer_hosts": PROXY["hosts"],
        "addresses": ["10.2.0.1"],
        "bypass_prefixes": ["0.0.0.0/0"],
    },
}


class InternetBed:
    """The namespaces, their agents, and sockets in them."""

    wires, setup = WIRES, SETUP

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._agents: dict[str, subprocess.Popen[bytes]] = {}
        self._keys: dict[str, str] = {}
        self._revision = 0

    def namespace(self, node: str) -> str:
        """Return the name of a node's namespace."""
        return f"{self._folder.name}-{node}"

    def state_dir(self, side: str) -> Path:
        """Return an agent's state directory."""
        return self._folder / side

    def run(self, node: str, command: str, *words: str) -> str:
        """Return the output of a command in a node."""
        return run("ip", "netns", "exec", self.namespace(node), *command.split(), *words)

    def new_socket(self, node: str, *arguments: int) -> socket.socket:
        """Return a socket of a node."""

        def create() -> socket.socket:
            with Path("/run/netns", self.namespace(node)).open() as space:
                assert ctypes.CDLL(None).setns(space.fileno(), CLONE_NEWNET) == 0
            return socket.socket(*arguments)

        with ThreadPoolExecutor(1) as thread:
            return thread.submit(create).result()

    def open(
        self,
        node: str,
        kind: int = socket.SOCK_DGRAM,
        port: int = 0,
        family: int = socket.AF_INET,
        address: str = "",
    ) -> socket.socket:
        """Return a bound socket of a node."""
        opened = self.new_socket(node, family, kind)
        opened.settimeout(PATIENCE_S)
        opened.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        opened.bind((address, port))
        return opened

    def start(self) -> None:
        """Create the network, and a WireGuard key for each gateway."""
        for node in self.setup:
            run("ip", "netns", "add", self.namespace(node))
            self.run(node, "ip link set lo up")
            self.run(node, MPTCP_ON)
        for near, far in self.wires:
            self.run(
                near[0], f"ip link add {near[1]} type veth peer name {far[1]} netns {self.namespace(far[0])}"
            )
            for node, interface, address in (near, far):
                if address:
                    self.run(node, f"ip address add {address}/24 dev {interface}")
                self.run(node, f"ip link set {interface} up")
        for node, commands in self.setup.items():
            for command in commands:
                self.run(node, command)
        for side in "ab":
            path = self._folder / side / "wan.gateway/wireguard.key"
            path.parent.mkdir(parents=True)
            path.write_text(run("wg", "genkey"))
            self._keys[side] = run("sh", "-c", 'wg pubkey <"$0"', str(path)).strip()

    def stop(self) -> None:
        """End the processes in the namespaces, and delete these."""
        for agent in self._agents.values():
            agent.kill()
            agent.wait()
        for side in self._agents:
            print(self.log(side), file=sys.stderr)
        for node in self.setup:
            for process in run("ip", "netns", "pids", self.namespace(node), may_fail=True).split():
                run("kill", "-KILL", process, may_fail=True)
            run("ip", "netns", "delete", self.namespace(node), may_fail=True)

    def configure(
        self,
        mode: str | None,
        *,
        has_proxy: bool = False,
        remote: Sequence[str] = (),
        qos_mbps: int = 0,
        lan: dict[str, Any] | None = None,
        hub_lan: dict[str, Any] | None = None,
        edit: Callable[[dict[str, Any]], dict[str, Any]] = dict,
        **policy: Any,
    ) -> None:
        """Give the agents a policy; ``None`` is unmanaged. ``qos_mbps`` enables QoS for links of that rate.

        ``edit`` gets each gateway's spec last, and returns the one to use.
        """
        self._revision += 1
        policies = {
            "a": {"mode": mode, "targets": [UNREACHABLE, SERVER], **policy},
            "b": {"mode": "headquarters"},
        }
        for side, other in ("ba", "ab"):
            spec = spec_of(side, self._keys[other])
            spec |= {"internet": policies[side]} if mode else {}
            spec |= {"proxy": PROXIES[side]} if has_proxy else {}
            if has_proxy and lan:
                key = "hosts" if side == "a" else "peer_hosts"
                spec["proxy"] = {**spec["proxy"], key: [*spec["proxy"][key], GUEST_SUBNETS[0]["prefix"]]}
            spec["remote_prefixes"] += remote if side == "a" else ()
            spec["lan"] = lan if side == "a" else hub_lan
            if lan:
                spec["virtual_subnets"] = [*spec["virtual_subnets"], *GUEST_SUBNETS]
                spec["home"] = spec["map"] = {**spec["home"], "3": "fiber"}
            if qos_mbps:
                links = [link | {"rate_bps": qos_mbps * 10**6} for link in spec["links"]]
                spec |= {"classes": CLASSES, "links": links}
            desired = {"wan.gateway": {"revision": self._revision, "spec": edit(spec)}}
            (self._folder / "next.json").write_text(json.dumps(desired))
            (self._folder / "next.json").replace(self._folder / side / "desired.json")
            if side in self._agents:
                self._agents[side].send_signal(signal.SIGHUP)
            else:
                self.agent_start(side)

    def log(self, side: str) -> str:
        """Return what an agent has logged."""
        return (self._folder / f"{side}.log").read_text()

    def wait_applied(self) -> None:
        """Wait until both agents have applied the last ``configure`` without an error."""
        for side in "ab":
            line = f"applied revision {self._revision}\n"
            wait_until(lambda side=side, line=line: line in self.log(side), f"{side} has {line}")

    def withdraw(self, side: str) -> None:
        """Take an agent's role away, and wait until it is undone."""
        desired = self._folder / side / "desired.json"
        desired.write_text(json.dumps({"wan.gateway": {"revision": self._revision + 1, "spec": None}}))
        self._agents[side].send_signal(signal.SIGHUP)
        wait_until(lambda: desired.read_text() == "{}", "the role has ended")

    def agent_kill(self, side: str) -> None:
        """End an agent as a crash would."""
        self._agents[side].kill()
        self._agents[side].wait()

    def agent_start(self, side: str) -> None:
        """Start an agent on its desired state."""
        Path(SOCKETS).mkdir(exist_ok=True)
        inside = [
            "ip",
            "netns",
            "exec",
            self.namespace(side),
            "sh",
            "-c",
            WITH_RESOLVER + WITH_OWN_SOCKETS,
            f"{self._folder}/sockets-{side}",
        ]
        options = (
            f"-m nfvportal.agent --device {side} --portal none --roles wan.gateway --journal --state-dir"
        )
        with (self._folder / f"{side}.log").open("a") as log:
            self._agents[side] = subprocess.Popen(
                [*inside, sys.executable, *options.split(), self._folder / side], stderr=log
            )
        wait_until(lambda: journal_of(self._folder / side), "the agent runs")

    def wait_providers(self, **states: str) -> None:
        """Wait until the branch reports these provider states."""
        wait_until(
            lambda: {row["link"]: row["state"] for row in self._providers()} == states, f"providers: {states}"
        )

    def active(self) -> str:
        """Return the link that carries local break-out."""
        return next(str(row["link"]) for row in self._providers() if row["is_active"])

    def _providers(self) -> Any:
        return self.state().get("providers", [])

    def samples(self, column: str) -> list[dict[str, Any]]:
        """Return the branch's sample rows that have a column."""
        batches = (
            line["samples"] for line in journal_of(self._folder / "a") if column in line.get("samples", ())
        )
        return [
            dict(zip(each, row, strict=True)) for each in batches for row in zip(*each.values(), strict=True)
        ]

    def state(self) -> Any:
        """Return the state that the branch reported last."""
        states = [
            line["data"]
            for line in journal_of(self._folder / "a")
            if line.get("event") == "wan.gateway.state"
        ]
        return states[-1] if states else {}

    def link_states(self) -> dict[str, str]:
        """Return the state of each link in the branch's latest samples."""
        return {row["link"]: row["state"] for row in self.samples("rtt_ms") if "link" in row}

    def wait_proxy(self) -> None:
        """Wait until the branch's TCP proxy takes connections."""
        wait_until(lambda: "127.78." in self.run("a", "ss -Htln"), "the proxy listens")

    def source_seen(self, port: int = PORT, server: str = SERVER, timeout_s: float = 0.2) -> str:
        """Return the source of a new TCP connection of the host as its server sees it; empty if there is none."""
        with (
            self.open("net", socket.SOCK_STREAM, port) as listener,
            self.open("host", socket.SOCK_STREAM) as client,
        ):
            listener.listen()
            for each in (listener, client):
                each.settimeout(timeout_s)
            try:
                client.connect((server, port))
                accepted, (source, _) = listener.accept()
            except OSError:
                return ""
            accepted.close()
            return str(source)

    @contextlib.contextmanager
    def cut(self, interface: str, match: str = "") -> Iterator[None]:
        """Black-hole ``fiber``, ``lte`` or ``hq``; the carrier stays."""
        table = f"inet cut_{interface}"
        chains = (
            f"chain {hook} {{ type filter hook {hook} priority 0; {key} {interface} {match} drop; }};"
            for hook, key in (("prerouting", "iifname"), ("postrouting", "oifname"))
        )
        self.run("net", f"nft table {table} {{ {' '.join(chains)} }}")
        try:
            yield
        finally:
            self.run("net", f"nft delete table {table}")

    def shape(self, rate_mbps: int) -> None:
        """Limit the download rate of each provider."""
        for link in ("fiber", "lte"):
            self.run(
                "net", f"tc qdisc replace dev {link} root tbf rate {rate_mbps}mbit burst 16k latency 30ms"
            )

    def received_bytes(self) -> list[int]:
        """Return the byte counters of the branch's uplinks."""
        return [int(self.run("a", f"cat /sys/class/net/eth{at}/statistics/rx_bytes")) for at in (1, 2)]

    @contextlib.contextmanager
    def download(self, *, is_reversed: bool = False) -> Iterator[tuple[socket.socket, str]]:
        """Yield the receiving end of a long plain TCP download or upload, and its source as the server sees it."""

        def send() -> None:
            with contextlib.suppress(OSError):
                for _ in range(10_000):
                    sender.sendall(bytes(65_536))

        with (
            self.open("net", socket.SOCK_STREAM) as listener,
            self.open("host", socket.SOCK_STREAM) as client,
        ):
            listener.listen()
            client.connect((SERVER, listener.getsockname()[1]))
            server, (source, _) = listener.accept()
            sender, receiver = (client, server) if is_reversed else (server, client)
            threading.Thread(target=send, daemon=True).start()
            with server:
                yield receiver, source
                sender.shutdown(socket.SHUT_RDWR)


def receive(client: socket.socket, size_bytes: int) -> None:
    """Read so many bytes."""
    with client.makefile("rb") as stream:
        assert len(stream.read(size_bytes)) == size_bytes


@contextlib.contextmanager
def internet_bed() -> Iterator[InternetBed]:
    """Yield the network with local break-out and both providers up. Needs root."""
    with tempfile.TemporaryDirectory(prefix="nfvinet-") as folder:
        bed = InternetBed(Path(folder))
        try:
            bed.start()
            bed.configure("local")
            bed.wait_providers(fiber="up", lte="up")
            yield bed
        finally:
            bed.stop()
