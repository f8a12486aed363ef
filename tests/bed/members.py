"""Topology: the members of a cluster around one router, which is the bed's own namespace.

    m1 (10.77.1.10) --+
    m2 (10.77.2.10) --+-- HERE: the router, the test, and its clients
    m3 (10.77.3.10) --+

The router's port to a member has the member's name. Each member has its own hosts file.
"""

import json
import sys
from base64 import b64encode
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

from nfvportal.datapath.linux.syscalls import write_sysctls
from nfvportal.lab.programs import find_etcd
from tests.bed.faults import dropped
from tests.bed.network import HERE, add_machines, attach, inside, ip, machines, nft
from tests.bed.offline import OfflineAgent
from tests.bed.processes import Processes
from tests.support.etcd import Authority
from tests.support.waiting import PATIENCE_S, wait_until

NAMES = ("m1", "m2", "m3")
ROLE = "cluster.member"
PEER_URL = "http://{address}:2380"
RAFT_KEY = bytes(range(32)).hex()
OWN_NAMES = 'for file in hosts nsswitch.conf; do mount --bind "$0/$file" /etc/$file || exit; done; exec "$@"'
# The router tracks connections from the start, or a stateful rule would break those that predate it.
TRACKING = "add table ip tracking; add chain ip tracking new; add rule ip tracking new ct state new accept"


def address_of(name):
    return f"10.77.{name[1:]}.10"


def cut_between(one, other, match=""):
    """Drop the matching packets between two members, in both directions."""
    rules = f"iifname {one} oifname {other} {match}", f"iifname {other} oifname {one} {match}"
    return dropped(HERE, "inet", "forward", *rules)


def isolated(name):
    """Cut a member off from the others. Clients still reach it."""
    return dropped(HERE, "inet", "forward", f"iifname {name}", f"oifname {name}")


def mtu_set(name, mtu_bytes):
    """Set the router's MTU towards a member, and make all members forget what they have learnt.

    Hosts do not learn an MTU below a minimum, 552 or 1,280 by kernel. They let the router fragment instead.
    """
    ip(HERE, f"route replace {address_of(name)} dev {name} mtu lock {mtu_bytes}")
    for member in machines():
        ip(member, "route flush cache")


def etcd_post(name, path, body, timeout_s=PATIENCE_S):
    """Call the gateway of a member's etcd; raise ``OSError`` unless it succeeds."""
    with closing(HTTPConnection(address_of(name), 2379, timeout=timeout_s)) as connection:
        connection.request("POST", path, json.dumps(body))
        response = connection.getresponse()
        if response.status != 200:
            raise OSError(response.read())
        return json.load(response)


def accepts_write(name, size_bytes=1, timeout_s=PATIENCE_S):
    body = {"key": "YmVk", "value": b64encode(bytes(size_bytes)).decode()}
    try:
        etcd_post(name, "/v3/kv/put", body, timeout_s)
    except OSError:
        return False
    return True


class Members(Processes):
    """The machines of one cluster, with their servers and agents. Create it in a bed.

    Args:
        options: of every server.
        backend: ``etcd`` or ``raft``.
        peer_url: of etcd. For host names, use ``{name}.test``.
    """

    def __init__(self, folder: Path, names=NAMES, options=(), backend="etcd", peer_url=PEER_URL):
        super().__init__(folder)
        self.names, self.servers, self.agents = [], {}, {}
        self._options, self._backend, self._peer_url = options, backend, peer_url
        self._authority = Authority()
        write_sysctls({"net/ipv4/ip_forward": "1"})
        nft(HERE, TRACKING)
        for name in names:
            self.add(name)

    def add(self, name):
        self.names.append(name)
        add_machines(name)
        attach(name, "eth0", f"{address_of(name)}/24", HERE, name, f"10.77.{name[1:]}.1")
        ip(name, "link set eth0 gso_max_segs 1")  # so that the router sees the packets' real sizes
        (self.folder / name).mkdir()
        (self.folder / name / "nsswitch.conf").write_text("hosts: files\n")
        rows = [f"{address_of(f'm{number}')} m{number}.test\n" for number in range(1, 10)]
        (self.folder / name / "hosts").write_text("".join(rows))

    def url(self, name):
        return f"http://{address_of(name)}:2379" if self._backend == "etcd" else f"{address_of(name)}:4750"

    def peer_url(self, name):
        return self._peer_url.format(name=name, address=address_of(name))

    def connection(self, first=0):
        """Return a connection file of the SDK that lists the member at this index first."""
        names = self.names[first:] + self.names[:first]
        return {"backend": self._backend, "endpoints": [*map(self.url, names)], "key": RAFT_KEY}

    def server_start(self, name, *options, **spawn_options):
        """Start a member's server on the data that it has."""
        words = [*self._with_own_names(name), *self.command(name), *self._options, *options]
        self.servers[name] = self.start(name, inside(name, *words), **spawn_options)

    def kill(self, *names):
        for name in names:
            self.servers[name].kill()
        for name in names:
            self.servers[name].wait()

    def agents_start(self, *names):
        """Start or restart the agents of some members."""
        for name in names:
            if name not in self.agents:
                self.agents[name] = self.enter_context(OfflineAgent(name, self.folder / name / "agent", name))
            self.agents[name].stop()
            self.agents[name].launch("--roles", ROLE, under=self._with_own_names(name))
        for name in names:
            self.agents[name].wait_running()

    def writable(self, size_bytes=1, timeout_s=1.5):
        """Write to every member of etcd at once, and return those that accept it."""
        with ThreadPoolExecutor(len(self.names)) as pool:
            results = pool.map(lambda name: accepts_write(name, size_bytes, timeout_s), self.names)
            return {name for name, is_written in zip(self.names, results, strict=True) if is_written}

    def until_writable(self, failing=(), size_bytes=1):
        """Wait until all members accept a write, except those that are failing."""
        working = {*self.names} - {*failing}
        wait_until(lambda: self.writable(size_bytes) == working, f"{working} accept writes", every_s=0.1)

    def command(self, name):
        folder = self.folder / name
        if self._backend == "raft":
            (folder / "key").write_text(RAFT_KEY)
            arguments = self.url(name), folder / "data", folder / "key", *map(self.url, self.names)
            return [sys.executable, "-m", "apps.cluster.agent.raft_node", *arguments]
        peer = self.peer_url(name)
        command = [
            find_etcd(), "--name", name, "--data-dir", folder / "data",
            "--listen-client-urls", self.url(name), "--advertise-client-urls", self.url(name),
            "--listen-peer-urls", f"{peer.split(':')[0]}://{address_of(name)}:2380",
            "--initial-advertise-peer-urls", peer,
            "--initial-cluster", ",".join(f"{one}={self.peer_url(one)}" for one in self.names),
        ]  # fmt: skip
        if peer.startswith("https"):
            pems = self._authority.pem, *self._authority.issue(address=address_of(name))
            for kind, pem in zip(("trusted-ca", "cert", "key"), pems, strict=True):
                (folder / kind).write_text(pem)
                command.append(f"--peer-{kind}-file={folder / kind}")
        return command

    def _with_own_names(self, name):
        return "sh", "-c", OWN_NAMES, str(self.folder / name)
