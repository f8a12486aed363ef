"""One machine with a real agent between a client and a server, each in a network namespace. Use ``in_namespace``."""

import contextlib
import itertools
import json
import os
import select
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from apps.chains.agent.shared.local_fabric import VETH_MTU
from apps.chains.engine.chain import Chain
from apps.chains.engine.hybrid import Node
from apps.chains.engine.plane.addresses import addresses_of
from apps.chains.engine.plane.bulk import bulk_to_json
from apps.chains.engine.plane.compile import CLASSIFIER
from apps.chains.engine.plane.operators import operator_table_from_json
from apps.chains.formats.device_spec import SPLIT_BY
from nfvportal.datapath.linux.commands import run_command
from nfvportal.datapath.linux.syscalls import die_with_parent, inside_network, new_network, write_sysctls
from tests.bed.network import mptcp_on
from tests.device.chains.agent.rack_chains import in_sequence
from tests.device.in_namespace import ip
from tests.support.journal import journal_of
from tests.support.rack import MACS, SERVERS, Rack, Run
from tests.support.transfer import exchange
from tests.support.waiting import PATIENCE_S, wait_until

ROLE = "chains.classifier"
CLIENT, CLIENT_6, ROUTER, ROUTER_6 = "10.1.0.10", "2001:db8:1::10", "10.1.0.1", "2001:db8:1::1"
SERVER, SERVER_6, UPLINK, UPLINK_6 = "192.0.2.20", "2001:db8:2::20", "192.0.2.1", "2001:db8:2::1"
OPEN_PORT, DENIED_PORT = 8080, 8023
NO_CHAIN = {"fabric": "fabric0", "ingress": "lan0", "egress": "wan0", "paths": []}


class Box:
    """This namespace is the machine, with ``lan0`` and ``wan0``. It routes, or has no addresses.

    Attributes:
        source: the tree whose agent runs, if it is not this checkout.
    """

    def __init__(self, directory: Path, *, is_router: bool) -> None:
        self.client, self.server = new_network(), new_network()
        for host in (self.client, self.server):
            with inside_network(host):
                mptcp_on()
        self.agent: subprocess.Popen[bytes] | None = None
        self.source: Path | None = None
        self._directory, self._is_router = directory, is_router
        self._desired: dict[str, Any] = {}
        self._numbers = itertools.count(1)
        self._groups: list[int] = []
        ip(
            f"link add fabric0 address {MACS[CLASSIFIER]} up type veth peer fabric1 address {MACS[SERVERS[0]]}"
        )
        for name in ("fabric0", "fabric1"):
            ip(f"link set {name} mtu {VETH_MTU} up")
        write_sysctls({"net/ipv4/ip_forward": "1", "net/ipv6/conf/all/forwarding": "1"} if is_router else {})
        self.plug("lan0")
        self.plug("wan0")

    def plug(self, name: str) -> None:
        """Create an interface and the host's end of it. Only a router's comes up."""
        host, addresses, gateways = {
            "lan0": (self.client, (CLIENT, CLIENT_6), (ROUTER, ROUTER_6)),
            "wan0": (self.server, (SERVER, SERVER_6), (UPLINK, UPLINK_6)),
        }[name]
        add = f"ip link add {name} type veth peer eth0 netns /proc/self/fd/{host}"
        run_command(add.split(), pass_fds=[host])
        if self._is_router:
            _configure(name, *gateways)
        with inside_network(host):
            _configure("eth0", *addresses)
            for gateway, version in zip(gateways, "46", strict=True):
                ip(f"-{version} route add default {f'via {gateway}' if self._is_router else 'dev eth0'}")

    def carrier_set(self, host: int, *, is_on: bool) -> None:
        """Take the far end of a transparent box's interface down, or bring it up with its route."""
        with inside_network(host):
            ip(f"link set eth0 {'up' if is_on else 'down'}")
            if is_on:
                ip("route add default dev eth0")

    def start(self, *, waits: bool = True, under: Sequence[str] = ()) -> None:
        """Start the agent on the desired state so far; ``waits``: until the attachment point is installed."""
        words = ["--device", SERVERS[0], "--portal", "none", "--journal", "--state-dir", str(self._directory)]
        known = len(self.states())
        self.agent = subprocess.Popen(
            [*under, sys.executable, "-m", "nfvportal.agent", *words],
            cwd=self.source,
            preexec_fn=die_with_parent,
            process_group=0,
        )
        self._groups.append(self.agent.pid)
        wait_until(
            lambda: not waits or any("attachment" in one for one in self.states()[known:]), "it is installed"
        )

    def stop(self, signal_number: int = signal.SIGKILL, *, keeps_forwarders: bool = False) -> None:
        """End the agent, and its forwarders too."""
        if self.agent is not None:
            if keeps_forwarders:
                self.agent.send_signal(signal_number)
            else:
                os.killpg(self.agent.pid, signal_number)
            self.agent.wait()
            self.agent = None
        while self._groups and not keeps_forwarders:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self._groups.pop(), signal.SIGKILL)

    def outdate_forwarders(self) -> None:
        """Let the next agent take the running forwarders for those of an older version."""
        for note in self._directory.glob("*/forwarder.json"):
            note.write_text(json.dumps(json.loads(note.read_text()) | {"code": "older"}))

    def forwarder_pid(self) -> int:
        """Return the process of the classifier's forwarder."""
        assert self.agent is not None
        for pid in Path(f"/proc/{self.agent.pid}/task/{self.agent.pid}/children").read_text().split():
            with contextlib.suppress(OSError):
                if b"forwarder\0classifier" in Path(f"/proc/{pid}/cmdline").read_bytes():
                    return int(pid)
        raise AssertionError("no forwarder runs")

    def processes(self) -> dict[int, str]:
        """Return the command lines of the forwarders and their helpers, also of those that outlive an agent."""
        found = {}
        for path in Path("/proc").glob("[0-9]*/cmdline"):
            with contextlib.suppress(OSError):
                if f"{self._directory}/chains." in (command := path.read_text(errors="replace")):
                    found[int(path.parent.name)] = command.replace("\0", " ")
        return found

    def classifiers(self) -> list[int]:
        """Return the processes of the classifier's forwarders."""
        return [pid for pid, command in self.processes().items() if "forwarder classifier" in command]

    def priorities(self) -> dict[str, set[tuple[int, int]]]:
        """Return policy and niceness of the threads of the agent and its descendants, by module or program."""
        assert self.agent is not None
        found: dict[str, set[tuple[int, int]]] = {}
        pending = [(self.agent.pid, [""])]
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

    def want(self, spec: Mapping[str, Any] | None, role: str = ROLE) -> None:
        """Change the desired state, without waiting for it."""
        self._desired[role] = {"revision": next(self._numbers), "spec": spec}
        (self._directory / "desired.tmp").write_text(json.dumps(self._desired))
        (self._directory / "desired.tmp").replace(self._directory / "desired.json")
        if self.agent is not None:
            self.agent.send_signal(signal.SIGHUP)

    def program_log(self) -> Path:
        """Return the EVE log of the only Suricata."""
        return next(self._directory.glob("**/eve.json"))

    def stored_spec(self, role: str = ROLE) -> Any:
        """Return a role's spec in the agent's state directory."""
        return json.loads((self._directory / "desired.json").read_text())[role]["spec"]

    def good_instances(self) -> set[str]:
        """Return the NFs of the last spec that the server has applied."""
        paths = self._directory.glob("*/last-good.json")
        return {nf["instance"] for path in paths for nf in json.loads(path.read_text())["nfs"]}

    def _good_epochs(self) -> set[int]:
        files = self._directory.glob("*/last-good.json")
        return {path["epoch"] for file in files for path in json.loads(file.read_text())["paths"]}

    def deploy(self, chain: Chain, *, waits_for_samples: bool = True, **options: Any) -> None:
        """Replace the chain and wait until it is active; ``options`` as of ``specs_of``."""
        epoch = next(self._numbers)
        server, classifier = specs_of(chain, SERVERS[0], epoch=epoch, **options)
        nfs = [{"type": nf.type, "params": nf.params} for nf in chain.nfs]
        addresses = [one.to_json() for path in classifier["paths"] for one in addresses_of(path["path"], nfs)]
        self.want(server, "chains.server")
        self.want(
            {**classifier, "addresses": addresses, "mode": "routed" if self._is_router else "transparent"}
        )
        if self.agent is None:
            self.start()
        wait_until(
            lambda: any(one["epoch"] == epoch for one in self.events("chains.epoch_active")),
            "the classifier has switched",
        )
        if not waits_for_samples:
            return
        # The portal switches only after the server has applied its spec. Until then, a program may still be loading.
        wait_until(lambda: epoch in self._good_epochs(), "the server has applied its spec")
        # By their first samples, both forwarders have announced themselves to each other.
        wait_until(
            lambda: all(epoch in self.samples(role).get("epoch", ()) for role in self._desired),
            "it is active",
        )

    def samples(self, role: str = ROLE) -> dict[str, list[Any]]:
        """Return a role's newest samples; the classifier has a row for each direction."""
        lines = [
            line for line in journal_of(self._directory) if line.get("role") == role and "samples" in line
        ]
        return lines[-1]["samples"] if lines else {}

    def column(self, name: str) -> list[Any]:
        """Return a column of the classifier's newest samples: the forward direction first."""
        rows = self.samples()
        return [value for _, value in sorted(zip(rows["path"], rows[name], strict=True))] if rows else []

    def events(self, name: str) -> list[dict[str, Any]]:
        """Return the data of all events of a type."""
        return [line["data"] for line in journal_of(self._directory) if line.get("event") == name]

    def wait_withdrawn(self) -> None:
        """Wait until the agent has undone the withdrawn roles, and forget them.

        The agent rewrites ``desired.json`` after each withdrawal, so a repeated one could overwrite a later change.
        """
        path = self._directory / "desired.json"
        self._desired = {role: one for role, one in self._desired.items() if one["spec"] is not None}
        wait_until(lambda: json.loads(path.read_text()) == self._desired, "the roles have ended")

    def states(self) -> list[dict[str, Any]]:
        """Return all states that the classifier has reported."""
        return self.events(f"{ROLE}.state")

    def wait_for(self, **wanted: object) -> None:
        """Wait until the attachment point's status has these values."""
        wait_until(lambda: wanted.items() <= self.states()[-1].get("attachment", {}).items(), str(wanted))

    def arrivals(self, target: str, port: int = OPEN_PORT, *, is_inbound: bool = False) -> list[str]:
        """Send a datagram from the client, or the server; return the source of each copy that arrives promptly."""
        source = self.server if is_inbound else self.client
        host = self.client if is_inbound else None if target in (ROUTER, ROUTER_6, UPLINK) else self.server
        token = str(next(self._numbers)).encode()
        sources: list[str] = []
        with _socket(source, target) as sender, _socket(host, target) as receiver:
            receiver.bind(("", port))
            with contextlib.suppress(OSError):
                sender.sendto(token, (target, port))
            while select.select([receiver], [], [], 0.02 if sources else 0.15)[0]:
                data, peer = receiver.recvfrom(64)
                sources += [peer[0]] * (data == token)
        return sources

    def wait_passes(self, target: str = SERVER, port: int = OPEN_PORT) -> None:
        """Wait until a datagram arrives exactly once."""
        wait_until(lambda: len(self.arrivals(target, port)) == 1, f"one copy reaches {target} port {port}")

    def transfer(self, target: str = SERVER, size_bytes: int = 1_000_000) -> str:
        """Exchange data over TCP with the server or the machine; return the client's address as seen there."""
        host = None if target in (ROUTER, ROUTER_6, UPLINK) else self.server
        with (
            _socket(host, target, socket.SOCK_STREAM) as listener,
            _socket(self.client, target, socket.SOCK_STREAM) as client,
            ThreadPoolExecutor() as pool,
        ):
            listener.bind(("", 0))
            listener.listen()
            client.connect((target, listener.getsockname()[1]))
            with listener.accept()[0] as accepted:
                ends = list(pool.map(exchange, (client, accepted), (size_bytes,) * 2))
        assert [(end["received"], end["is_right"]) for end in ends] == [(size_bytes, True)] * 2
        return str(ends[1]["peer"])


def specs_of(
    chain: Chain,
    device: str,
    *,
    offloads_flows: bool = True,
    epoch: int = 1,
    root: Node | None = None,
    appliances: Mapping[str, Any] | None = None,
) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the specs of server and classifier for a chain on one device, whose fabric is ``fabric0``-``fabric1``."""
    split = {"buckets": list(range(chain.instances)), "by": list(SPLIT_BY), "keeps_siblings": True}
    runs = [
        Run(
            chain,
            [root or in_sequence(chain, device)] * chain.instances,
            split=split if chain.instances > 1 else None,
            epoch=epoch,
            has_replies=True,
            appliances=appliances or {},
            local=device if offloads_flows else "",
            peers={**MACS, device: MACS[SERVERS[0]]},
        )
    ]
    rack = Rack(None, Path())  # type: ignore[arg-type]
    interfaces = {key: NO_CHAIN[key] for key in ("fabric", "ingress", "egress")}
    classifier = rack.classifier_spec(runs) | interfaces
    for path in classifier["paths"]:
        path |= bulk_to_json(
            operator_table_from_json(path), runs[0].settings(), offloads_flows=offloads_flows
        )
    return rack.server_spec(device, runs) | {"fabric": "fabric1"}, classifier


@contextlib.contextmanager
def running_box(directory: Path, *, is_router: bool) -> Iterator[Box]:
    """Yield a machine whose agent is not started yet."""
    box = Box(directory, is_router=is_router)
    try:
        yield box
    finally:
        box.stop()
        os.close(box.client)
        os.close(box.server)


def _configure(name: str, address: str, address_6: str) -> None:
    write_sysctls({f"net/ipv6/conf/{name}/accept_dad": "0"})
    ip(f"address add {address}/24 dev {name}")
    ip(f"address add {address_6}/64 dev {name} nodad")
    ip(f"link set {name} up")


def _socket(host: int | None, target: str, kind: int = socket.SOCK_DGRAM) -> socket.socket:
    with inside_network(host) if host is not None else contextlib.nullcontext():
        made = socket.socket(socket.AF_INET6 if ":" in target else socket.AF_INET, kind)
    made.settimeout(PATIENCE_S)
    return made
