"""A box that runs a chain between a client and a server, with an offline agent. Use it with ``in_namespace``.

    client eth0 --- lan0 [ box ] wan0 --- eth0 server
                    fabric0 --- fabric1

The box is ``HERE``. It routes, or is transparent and has no addresses. Its classifier is on ``fabric0``, and its NFs
are on ``fabric1``.
"""

import contextlib
import itertools
import json
import os
import select
import socket
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from apps.chains.agent.shared.local_fabric import VETH_MTU
from apps.chains.engine.chain import Chain
from apps.chains.engine.plane.addresses import addresses_of
from apps.chains.engine.plane.compile import CLASSIFIER
from nfvportal.datapath.linux.syscalls import write_sysctls
from nfvportal.lab.bring_up import require_tools
from nfvportal.lab.launch import LabForbidden
from tests.bed.network import HERE, add_machines, at, ip, socket_of
from tests.bed.offline import OfflineAgent
from tests.bed.rack import loops_ensure
from tests.support.chain_specs import MACS, SERVERS, specs_of
from tests.support.transfer import exchange
from tests.support.waiting import PATIENCE_S, wait_until

ROLE, SERVER_ROLE = "chains.classifier", "chains.server"
CLIENT, CLIENT_6, ROUTER, ROUTER_6 = "10.1.0.10", "2001:db8:1::10", "10.1.0.1", "2001:db8:1::1"
SERVER, SERVER_6, UPLINK, UPLINK_6 = "192.0.2.20", "2001:db8:2::20", "192.0.2.1", "2001:db8:2::1"
OPEN_PORT, DENIED_PORT = 8080, 8023
# How long a probe waits to show that a datagram does not arrive, and that no second copy does.
ABSENT_S, NO_COPY_S = 0.15, 0.02


class Box:
    """See the module.

    Attributes:
        client, server: the names of these machines.
        source: the tree whose agent runs, if it is not this checkout.
    """

    def __init__(self, agent: OfflineAgent, *, is_router: bool, prefix: str) -> None:
        self.agent, self._is_router = agent, is_router
        self.client, self.server = f"{prefix}client", f"{prefix}server"
        self.source: Path | None = None
        self._epochs, self._tokens = itertools.count(1), itertools.count()
        add_machines(self.client, self.server)
        ends = f"fabric0 address {MACS[CLASSIFIER]} type veth peer fabric1 address {MACS[SERVERS[0]]}"
        ip(HERE, f"link add {ends}")
        set_fabric_mtu(VETH_MTU)
        if is_router:
            write_sysctls({"net/ipv4/ip_forward": "1", "net/ipv6/conf/all/forwarding": "1"})
        self.plug("lan0")
        self.plug("wan0")

    def plug(self, name: str) -> None:
        """Create an interface and the host's end of it. Only a router's comes up."""
        host, addresses, gateways = {
            "lan0": (self.client, (CLIENT, CLIENT_6), (ROUTER, ROUTER_6)),
            "wan0": (self.server, (SERVER, SERVER_6), (UPLINK, UPLINK_6)),
        }[name]
        ip(HERE, f"link add {name} type veth peer eth0 netns {host}")
        if self._is_router:
            _configure(HERE, name, *gateways)
        _configure(host, "eth0", *addresses)
        for gateway, version in zip(gateways, "46", strict=True):
            next_hop = f"via {gateway}" if self._is_router else "dev eth0"
            ip(host, f"-{version} route add default {next_hop}")

    def start(self, under: Sequence[str] = ()) -> None:
        """Start the agent on the desired state so far, and wait until the attachment point is installed."""
        known = len(self.agent.events(f"{ROLE}.state"))
        self.agent.start(under=under, cwd=self.source)
        wait_until(
            lambda: any("attachment" in one for one in self.agent.events(f"{ROLE}.state")[known:]),
            "the attachment point is installed",
        )

    def deploy(
        self, chain: Chain, *, waits_for_samples: bool = True, is_server_first: bool = False, **options: Any
    ) -> None:
        """Replace the chain and wait until it is active; ``options`` as of ``specs_of``.

        Args:
            is_server_first: start the two forwarders in turn, which is slower. Otherwise the hosts' own multicast
                packets can enter the chain before its server runs, and count as timed out.
        """
        epoch = next(self._epochs)
        server, classifier = specs_of(chain, SERVERS[0], epoch=epoch, **options)
        nfs = [{"type": nf.type, "params": nf.params} for nf in chain.nfs]
        addresses = [one.to_json() for path in classifier["paths"] for one in addresses_of(path["path"], nfs)]
        mode = "routed" if self._is_router else "transparent"
        self.agent.want(SERVER_ROLE, server)
        if is_server_first:
            self.agent.start(cwd=self.source)
            self.agent.wait_applied()
        self.agent.want(ROLE, {**classifier, "addresses": addresses, "mode": mode})
        if self.agent.process is None:
            self.start()
        wait_until(
            lambda: any(one["epoch"] == epoch for one in self.agent.events("chains.epoch_active")),
            "the classifier has switched",
        )
        if not waits_for_samples:
            return
        self.agent.wait_applied()  # until then, a program may still be loading
        # By their first samples, both forwarders have announced themselves to each other.
        wait_until(
            lambda: all(epoch in self.samples(role).get("epoch", ()) for role in (ROLE, SERVER_ROLE)),
            "it is active",
        )

    def samples(self, role: str = ROLE) -> dict[str, list[Any]]:
        """Return a role's newest samples; the classifier has a row for each direction."""
        batches = self.agent.batches(role)
        return batches[-1] if batches else {}

    def next_samples(self) -> dict[str, list[Any]]:
        """Wait for samples of the classifier that count all traffic so far."""
        now_s = time.time()
        wait_until(lambda: self.samples()["at_s"][0] > now_s, "the classifier has taken new samples")
        return self.samples()

    def column(self, name: str) -> list[Any]:
        """Return a column of the classifier's newest samples: the forward direction first."""
        rows = self.samples()
        return [value for _, value in sorted(zip(rows["path"], rows[name], strict=True))] if rows else []

    def wait_for(self, **wanted: object) -> None:
        """Wait until the attachment point's status has these values."""
        wait_until(
            lambda: wanted.items() <= self.agent.state(ROLE).get("attachment", {}).items(), str(wanted)
        )

    def arrivals(
        self, target: str, port: int = OPEN_PORT, *, is_inbound: bool = False, is_due: bool = False
    ) -> list[str]:
        """Send a datagram from the client, or the server; return the source of each copy that arrives.

        Args:
            is_due: wait for the first copy, however long it takes.
        """
        source, host = (self.server, self.client) if is_inbound else (self.client, self._owner_of(target))
        token = str(next(self._tokens)).encode()
        first_s = PATIENCE_S if is_due else ABSENT_S
        sources: list[str] = []
        with socket_to(source, target) as sender, socket_to(host, target) as receiver:
            receiver.bind(("", port))
            with contextlib.suppress(OSError):
                sender.sendto(token, (target, port))
            while select.select([receiver], [], [], NO_COPY_S if sources else first_s)[0]:
                data, peer = receiver.recvfrom(64)
                sources += [peer[0]] * (data == token)
        return sources

    def wait_passes(self, target: str = SERVER, port: int = OPEN_PORT) -> None:
        """Wait until a datagram arrives exactly once."""
        wait_until(lambda: len(self.arrivals(target, port)) == 1, f"one copy reaches {target} port {port}")

    def transfer(self, target: str = SERVER, size_bytes: int = 1_000_000) -> str:
        """Exchange data over TCP with the server or the machine; return the client's address as seen there."""
        with (
            socket_to(self._owner_of(target), target, "tcp") as listener,
            socket_to(self.client, target, "tcp") as client,
            ThreadPoolExecutor() as pool,
        ):
            listener.bind(("", 0))
            listener.listen()
            client.connect((target, listener.getsockname()[1]))
            with listener.accept()[0] as accepted:
                ends = list(pool.map(exchange, (client, accepted), (size_bytes,) * 2))
        assert [(end["received"], end["is_right"]) for end in ends] == [(size_bytes, True)] * 2
        return str(ends[1]["peer"])

    def _owner_of(self, target: str) -> str:
        return HERE if target in (ROUTER, ROUTER_6, UPLINK) else self.server

    def outdate_forwarders(self) -> None:
        """Let the next agent take the running forwarders for those of an older version."""
        for note in self.agent.folder.glob("*/forwarder.json"):
            note.write_text(json.dumps(json.loads(note.read_text()) | {"code": "older"}))

    def forwarder_pid(self) -> int:
        """Return the process of the classifier's forwarder."""
        agent_pid = self.agent.process.pid
        for pid in Path(f"/proc/{agent_pid}/task/{agent_pid}/children").read_text().split():
            with contextlib.suppress(OSError):
                if b"forwarder\0classifier" in Path(f"/proc/{pid}/cmdline").read_bytes():
                    return int(pid)
        raise AssertionError("no forwarder runs")

    def processes(self) -> dict[int, str]:
        """Return the command lines of the forwarders and their helpers, also of those that outlive an agent."""
        found = {}
        for path in Path("/proc").glob("[0-9]*/cmdline"):
            with contextlib.suppress(OSError):
                if f"{self.agent.folder}/chains." in (command := path.read_text(errors="replace")):
                    found[int(path.parent.name)] = command.replace("\0", " ")
        return found

    def classifiers(self) -> list[int]:
        """Return the processes of the classifier's forwarders."""
        return [pid for pid, command in self.processes().items() if "forwarder classifier" in command]

    def priorities(self) -> dict[str, set[tuple[int, int]]]:
        """Return policy and niceness of the threads of the agent and its descendants, by module or program."""
        found: dict[str, set[tuple[int, int]]] = {}
        pending = [(self.agent.process.pid, [""])]
        for pid, parent in pending:
            with contextlib.suppress(OSError):  # a command that has ended
                words = Path(f"/proc/{pid}/cmdline").read_text().split("\0")
                program = Path(words[0]).name
                name = words[2] if program.startswith("python") and words[1] == "-m" else program
                for task in Path(f"/proc/{pid}/task").iterdir():
                    policy = os.sched_getscheduler(int(task.name)) & ~os.SCHED_RESET_ON_FORK
                    priority = policy, os.getpriority(os.PRIO_PROCESS, int(task.name))
                    found.setdefault(f"fork of {name}" if words == parent else name, set()).add(priority)
                    pending += [(int(child), words) for child in (task / "children").read_text().split()]
        return found

    def good_instances(self) -> set[str]:
        """Return the NFs of the last spec that the server has applied."""
        paths = self.agent.folder.glob("*/last-good.json")
        return {nf["instance"] for path in paths for nf in json.loads(path.read_text())["nfs"]}


@contextlib.contextmanager
def running_box(directory: Path, *, is_router: bool, prefix: str = "") -> Iterator[Box]:
    """Yield a box whose agent is not started yet. ``prefix`` distinguishes the hosts of several boxes in one bed."""
    if reason := require_tools():
        raise LabForbidden(reason)
    loops_ensure()
    with OfflineAgent(SERVERS[0], directory) as agent:
        yield Box(agent, is_router=is_router, prefix=prefix)


def set_fabric_mtu(mtu: int) -> None:
    ip(HERE, f"link set fabric0 mtu {mtu} up", f"link set fabric1 mtu {mtu} up")


def socket_to(machine: str, target: str, protocol: str = "udp") -> socket.socket:
    """Return a machine's unbound socket of a target's address family, with a timeout."""
    opened = socket_of(machine, protocol, target, port=None)
    # With this option, the kernel could give two UDP sockets the same port.
    opened.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 0)
    opened.settimeout(PATIENCE_S)
    return opened


def _configure(machine: str, name: str, address: str, address_6: str) -> None:
    with at(machine):
        write_sysctls({f"net/ipv6/conf/{name}/accept_dad": "0"})
    ip(machine, f"address add {address}/24 dev {name}", f"address add {address_6}/64 dev {name} nodad")
    ip(machine, f"link set {name} up")
