"""A real etcd cluster around one router: each member has a network namespace, a hosts file and an agent process.

The portal's services run in the test's process, attached to the router; ``Bed.step`` stands in for the workers.
"""

import json
import os
import signal
import socket
import subprocess
import sys
import tempfile
import time
from base64 import b64encode
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from apps.cluster.engine.values import PathState
from apps.cluster.models import Cluster
from apps.cluster.selectors import ClusterLine, cluster_line, cluster_list
from apps.cluster.services.readings import clusters_read, reports_take
from nfvportal.datapath.linux.syscalls import inside_network, new_network
from nfvportal.lab.isolation import probe_isolation
from nfvportal.lab.programs import find_etcd
from nfvportal.portal.inventory.desired_states import device_reconcile
from nfvportal.portal.inventory.models import DesiredState, Device, Interface, Site
from nfvportal.server.tether import tether
from tests.support.etcd import Authority
from tests.support.waiting import wait_until
from tests.unit.cluster.kernels import batch

NETWORK = "10.77."
POLL_EVERY_S = 1.0
FIREWALL = "add table ip bed; add chain ip bed forward { type filter hook forward priority 0; }"
OWN_NAMES = 'for file in hosts nsswitch.conf; do mount --bind "$0/$file" /etc/$file || exit; done; exec "$@"'


@dataclass
class Host:
    """A member's host."""

    address: str
    space: int
    folder: Path
    etcd: "subprocess.Popen[bytes] | None" = None
    agent: "subprocess.Popen[bytes] | None" = None
    spec: object = None
    taken_bytes: int = 0


class Bed:
    """See ``etcd_bed``. ``seen`` has the result of every step; hosts in ``muted`` do not reach the portal."""

    def __init__(self, stack: ExitStack, options: Sequence[str], peer_url: str) -> None:
        self._stack, self._options, self._peer_url = stack, options, peer_url
        self._folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="etcd-bed-")))
        self._authority = Authority()
        self._cluster_id = 0
        self._polled_s = 0.0
        self._devices: dict[str, int] = {}
        self.hosts: dict[str, Host] = {}
        self.seen: list[ClusterLine] = []
        self.muted: set[str] = set()
        self.router = self._network()
        with inside_network(self.router):
            Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
        self.run("router", "nft", FIREWALL)
        # Track connections from the start, or a stateful rule would break those that predate it.
        self.run("router", "nft", "add chain ip bed tracking; add rule ip bed tracking ct state new accept")

    def _network(self) -> int:
        space = new_network()
        self._stack.callback(os.close, space)
        with inside_network(space):
            batch("link set lo up\n")
        return space

    def host_add(self) -> str:
        """Attach another host and return its name, which is also that of the router's interface to it."""
        number = len(self.hosts) + 1
        name, subnet = f"m{number}", f"{NETWORK}{number}"
        host = self.hosts[name] = Host(f"{subnet}.10", self._network(), self._folder / name)
        with inside_network(self.router):
            batch(
                f"link add {name} type veth peer name eth0 netns /proc/{os.getpid()}/fd/{host.space}\n"
                f"address add {subnet}.1/24 dev {name}\nlink set {name} up\n"
            )
        with inside_network(host.space):
            batch(
                f"address add {host.address}/24 dev eth0\nlink set eth0 gso_max_segs 1 up\n"
                f"route add default via {subnet}.1\n"
            )
        host.folder.mkdir()
        (host.folder / "samples").touch()
        (host.folder / "nsswitch.conf").write_text("hosts: files\n")
        self.names_set(name)
        return name

    def names_set(self, name: str, without: Sequence[str] = ()) -> None:
        """Make ``m1.test`` and so on resolve on a host, except for the given members."""
        rows = [f"{NETWORK}{one}.10 m{one}.test\n" for one in range(1, 10) if f"m{one}" not in without]
        (self.hosts[name].folder / "hosts").write_text("".join(rows))

    def url(self, name: str) -> str:
        return f"http://{self.hosts[name].address}:2379"

    def peer_url(self, name: str) -> str:
        return self._peer_url.format(name=name, address=self.hosts[name].address)

    def _spawn(self, name: str, command: Sequence[object], **streams: Any) -> "subprocess.Popen[bytes]":
        host = self.hosts[name]
        words = ["unshare", "--mount", "sh", "-c", OWN_NAMES, *map(str, (host.folder, *command))]
        with inside_network(host.space):
            process = subprocess.Popen(words, preexec_fn=tether(signal.SIGKILL), **streams)
        self._stack.enter_context(process)
        self._stack.callback(process.kill)
        return process

    def endpoints(self) -> list[str]:
        return [self.url("m1")]

    def server_start(self, name: str) -> None:
        """Start a member for the first time; beds of other software override this."""
        self.etcd_start(name)

    def etcd_start(self, name: str, *options: str) -> None:
        """Start a member; its log is ``etcd.log`` in the host's folder."""
        host, peer = self.hosts[name], self.peer_url(name)
        command = [
            find_etcd(), "--name", name, "--data-dir", host.folder / "data", "--unsafe-no-fsync",
            "--listen-client-urls", self.url(name), "--advertise-client-urls", self.url(name),
            "--listen-peer-urls", f"{peer.split(':')[0]}://{host.address}:2380", "--initial-advertise-peer-urls", peer,
            "--initial-cluster", ",".join(f"{one}={self.peer_url(one)}" for one in self.hosts),
            *self._options, *options,
        ]  # fmt: skip
        if peer.startswith("https"):
            pems = self._authority.pem, *self._authority.issue(address=host.address)
            for kind, pem in zip(("trusted-ca", "cert", "key"), pems, strict=True):
                (host.folder / kind).write_text(pem)
                command.append(f"--peer-{kind}-file={host.folder / kind}")
        with (host.folder / "etcd.log").open("ab") as log:
            host.etcd = self._spawn(name, command, stdout=log, stderr=log)

    def agent_start(self, name: str) -> None:
        """Start or restart a host's agent."""
        self.agent_stop(name)
        host = self.hosts[name]
        command = [sys.executable, "-m", "tests.device.cluster.bed_agent", host.folder]
        with (host.folder / "samples").open("ab") as samples:
            host.agent = self._spawn(name, command, stdin=subprocess.PIPE, stdout=samples, bufsize=0)

    def agent_stop(self, name: str) -> None:
        host = self.hosts[name]
        if host.agent:
            host.agent.kill()
            host.agent.wait()
        host.agent = host.spec = None

    def register(self, **fields: object) -> ClusterLine:
        """Add the cluster to the portal, and wait until it is up with all paths. Each test may do this again."""
        self.until_writable()
        self._devices, self.seen, self._polled_s = {}, [], 0.0
        self._cluster_id = Cluster.objects.create(name="bed", endpoints=self.endpoints(), **fields).pk
        return self.until(
            lambda line: (
                line.state == "up"
                and {*line.paths.values()} == {PathState.UP}
                and sum(len(one.paths) for one in line.cluster.reports.all()) == len(line.paths)
            ),
            "the cluster is healthy",
        )

    @property
    def cluster(self) -> Cluster:
        return cluster_list().get(pk=self._cluster_id)

    def roles(self) -> list[str]:
        """Return the members, the leader first."""
        leader = self.cluster.leader
        return sorted(self.hosts, key=lambda name: name != leader)

    def step(self) -> ClusterLine:
        """Poll and send specs when that is due, ingest the agents' samples, and return the diagnosis."""
        for name in self._devices.keys() - self.muted:
            self._samples_take(name)
        if time.monotonic() - self._polled_s > POLL_EVERY_S:
            clusters_read()
            self.specs_send()
            self._polled_s = time.monotonic()
        self.seen.append(cluster_line(self.cluster))
        return self.seen[-1]

    def specs_send(self) -> None:
        """Send each agent its spec if that has changed."""
        for name, host in self.hosts.items():
            if name not in self._devices:
                site, _ = Site.objects.get_or_create(name="bed")
                device = Device.objects.create(name=name, site=site, roles=["cluster.member"])
                Interface.objects.create(device=device, name="eth0", addresses=[f"{host.address}/24"])
                self._devices[name] = device.pk
            device_reconcile(self._devices[name])
            state = DesiredState.objects.filter(device=self._devices[name], role="cluster.member").first()
            spec = (state and state.spec) or {}
            if host.agent and spec != host.spec:
                host.agent.stdin.write(json.dumps(spec).encode() + b"\n")
                host.spec = spec

    def _samples_take(self, name: str) -> None:
        host = self.hosts[name]
        with (host.folder / "samples").open("rb") as samples:
            samples.seek(host.taken_bytes)
            lines = [line for line in samples.read().splitlines(keepends=True) if line.endswith(b"\n")]
        host.taken_bytes += sum(map(len, lines))
        if frames := [json.loads(line) for line in lines]:  # as one frame, or a busy machine never catches up
            columns = {key: [value for frame in frames for value in frame[key]] for key in frames[-1]}
            reports_take(device_id=self._devices[name], columns=columns)

    def until(self, condition: Callable[[ClusterLine], object], what: str) -> ClusterLine:
        """Step until the diagnosis meets a condition, and return it."""
        try:
            wait_until(lambda: condition(self.step()), what, every_s=0.4)
        except BaseException:
            print(*dict.fromkeys(f"{line.state}: {line.sentence}" for line in self.seen), sep="\n")
            raise
        return self.seen[-1]

    def run(self, name: str, *command: str) -> str:
        """Run a command in the network of a host, or of ``router``."""
        with inside_network(self.router if name == "router" else self.hosts[name].space):
            return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout

    def rule(self, *rules: str) -> None:
        """Append nftables rules for traffic between hosts, such as ``udp dport 4799 drop``."""
        self.run("router", "nft", ";".join(f"add rule ip bed forward {rule}" for rule in rules))

    def drop(self, one: str, other: str, match: str = "") -> None:
        """Drop the matching packets between two hosts, in both directions."""
        self.rule(*(f"iifname {a} oifname {b} {match} drop" for a, b in ((one, other), (other, one))))

    def mtu_set(self, name: str, mtu_bytes: int) -> None:
        """Set the router's MTU towards a host, and make all hosts forget what they have learnt.

        Hosts do not learn an MTU below a minimum, 552 or 1,280 by kernel. They let the router fragment instead.
        """
        route = self.hosts[name].address, "dev", name, "mtu", "lock", str(mtu_bytes)
        self.run("router", "ip", "route", "replace", *route)
        for host in self.hosts:
            self.run(host, "ip", "route", "flush", "cache")

    def heal(self) -> None:
        """Remove all rules."""
        self.run("router", "nft", "flush chain ip bed forward")

    def post(self, name: str, path: str, body: object, timeout_s: float = 10) -> Any:
        """Call a member's gateway; raise ``OSError`` unless it succeeds."""
        with closing(HTTPConnection(self.hosts[name].address, 2379, timeout=timeout_s)) as connection:
            connection.request("POST", path, json.dumps(body))
            response = connection.getresponse()
            if response.status != 200:
                raise OSError(response.read())
            return json.load(response)

    def write(self, name: str, size_bytes: int = 1, timeout_s: float = 1.5) -> bool:
        """Return whether a member accepts a write."""
        body = {"key": "YmVk", "value": b64encode(bytes(size_bytes)).decode()}
        try:
            self.post(name, "/v3/kv/put", body, timeout_s)
        except OSError:
            return False
        return True

    def writable(self, size_bytes: int = 1, timeout_s: float = 1.5) -> set[str]:
        """Write to every member at once, and return those that accept it."""
        with ThreadPoolExecutor(len(self.hosts)) as pool:
            results = pool.map(lambda name: self.write(name, size_bytes, timeout_s), self.hosts)
            return {name for name, is_written in zip(self.hosts, results, strict=True) if is_written}

    def until_writable(self) -> None:
        wait_until(lambda: self.writable() == {*self.hosts}, "all members accept writes", every_s=0.1)


@contextmanager
def etcd_bed(
    count: int, *options: str, peer_url: str = "http://{address}:2380", kind: type[Bed] = Bed
) -> Iterator[Bed]:
    """Run members ``m1`` and so on with these etcd options. For peer names, use ``{name}.test`` in ``peer_url``."""
    if reason := ("not root" if os.geteuid() else probe_isolation()):
        pytest.skip(f"no namespaces: {reason}")
    connect = socket.create_connection
    with ExitStack() as stack:
        bed = kind(stack, options, peer_url)

        def connect_from_router(address: tuple[str, int], *args: Any, **kwargs: Any) -> socket.socket:
            if not address[0].startswith(NETWORK):
                return connect(address, *args, **kwargs)
            with inside_network(bed.router):
                return connect(address, *args, **kwargs)

        stack.enter_context(patch.object(socket, "create_connection", connect_from_router))
        for name in [bed.host_add() for _ in range(count)]:
            bed.server_start(name)
            bed.agent_start(name)
        yield bed
