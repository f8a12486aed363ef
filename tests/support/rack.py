"""The lab's data centre with offline agents: install plans, send frames, see what comes out and what agents tell."""

import contextlib
import json
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from types import MappingProxyType
from typing import Any

from apps.chains.engine.chain import Chain
from apps.chains.engine.hybrid import Nf, Node, Parallel, Series
from apps.chains.engine.nfs.registry import may_reply
from apps.chains.engine.packets.capture_file import read_pcap, write_pcap
from apps.chains.engine.plane.compile import CLASSIFIER, compile_plan
from apps.chains.engine.plane.operators import Operator, OperatorKind, OperatorTable, operator_table_to_json
from apps.chains.engine.plane.return_path import return_number, return_table
from apps.chains.engine.plane.segments import port_numbers
from apps.chains.engine.streams.profile import reassembly_to_json
from apps.chains.formats.path_layout import layout_of
from nfvportal.common.inputs.records import write_record
from nfvportal.datapath.plane.jit.builds import wait_until_ready
from nfvportal.lab.client import LabClient
from nfvportal.lab.launch import launched_lab
from tests.support.journal import journal_of
from tests.support.waiting import PATIENCE_S, wait_until

SERVERS = ("dc-server-1", "dc-server-2", "dc-server-3")
MACS = {CLASSIFIER: "02:09:00:00:01:00"} | {name: f"02:09:00:00:01:0{i}" for i, name in enumerate(SERVERS, 1)}

TRAFFIC = [sys.executable, "-m", "tests.support.rack_traffic"]


class Run:
    """One epoch of one path: a plan, ready to be installed; with the way back if replies count (``has_replies``).

    Args:
        root: of several routes a sequence, and ``split`` among the limits.
        params: settings of a function on a route, by index and route, where they are not the chain's.
        appliances: the instances of each, by NF name.
        local: the server on the classifier's machine, if the kernel is to steer packets through its NFs.
    """

    def __init__(
        self,
        chain: Chain,
        root: Node | Sequence[Node],
        *,
        path: int = 7,
        epoch: int = 1,
        has_replies: bool = False,
        params: Mapping[tuple[int, int], Mapping[str, Any]] = MappingProxyType({}),
        appliances: Mapping[str, Any] = MappingProxyType({}),
        local: str = "",
        **limits: Any,
    ) -> None:
        self.local = local
        self.chain, self.appliances, self.ports = chain, appliances, port_numbers(chain, appliances)
        roots = (root,) if isinstance(root, Nf | Series | Parallel) else root
        self.table = compile_plan(chain, *roots)
        self.back = return_table(chain, *roots) if has_replies else None
        self.params = params
        self.path = path
        self.epoch = epoch
        self.limits = limits

    def settings(self) -> list[dict[str, Any]]:
        """Return what the portal derives a path's shortcuts from, for each NF."""
        return [
            {
                "type": nf.type,
                "params": nf.params,
                "writes": sorted(nf.profile.writes),
                "port": self.ports.get(index, 0),
                "attachment": nf.attachment,
                **reassembly_to_json(nf),
            }
            for index, nf in enumerate(self.chain.nfs)
        ]

    def _table_spec(self, table: OperatorTable) -> dict[str, Any]:
        layout = layout_of(table, self.table, self.settings(), self.local)
        return {
            **operator_table_to_json(layout.table),
            "segments": list(map(write_record, layout.segments)),
            "steered": layout.steered and write_record(layout.steered),
        }

    def is_steered(self, index: int) -> bool:
        return index in layout_of(self.table, self.table, self.settings(), self.local).steered_nfs

    def path_spec(self) -> dict[str, Any]:
        """Return the path as devices get it."""
        return {
            "path": self.path,
            "epoch": self.epoch,
            "chain": self.chain.name,
            **self._table_spec(self.table),
            "peers": MACS,
            "may_reply": any(may_reply(nf.type, nf) for nf in self.chain.nfs),
            **self.limits,
        }

    def path_specs(self) -> list[dict[str, Any]]:
        """Return both directions as devices get them."""
        there = self.path_spec()
        if self.back is None:
            return [there]
        number = return_number(self.path)
        return [there, {**there, "path": number, "is_return": True, **self._table_spec(self.back)}]

    def nfs_on(self, server: str) -> dict[str, Operator]:
        """Return the network functions of a server, by instance."""
        found = {}
        for operator in self.table.operators:
            if operator.kind is OperatorKind.NF and operator.server == server:
                name = f"{self.chain.name}/{self.chain.nfs[operator.nf_index or 0].name}"
                found[f"{name}.{operator.route + 1}" if operator.route else name] = operator
        return found


class Rack:
    """A running lab; specs reach its agents through files."""

    def __init__(self, lab: LabClient, directory: Path) -> None:
        self.lab = lab
        self.directory = directory
        self._revision = 0

    def want(self, node: str, role: str, spec: Mapping[str, Any]) -> None:
        """Give a node its spec and wait until it was applied.

        Raises:
            AssertionError: the agent did not apply it in time.
        """
        epochs = sorted([path["path"], path["epoch"]] for path in spec["paths"])
        self.want_until(node, role, spec, lambda state: state.get("epochs") == epochs)

    def want_until(
        self, node: str, role: str, spec: Mapping[str, Any], is_done: Callable[[Mapping[str, Any]], bool]
    ) -> Mapping[str, Any]:
        """Give a node its spec, wait until the state it tells says so, and return that state.

        Raises:
            AssertionError: it did not in time.
        """
        self._revision += 1
        place = self.directory / node
        place.mkdir(parents=True, exist_ok=True)
        wanted = {role: {"revision": self._revision, "spec": spec}}
        (place / "desired.json").write_text(json.dumps(wanted))
        known = len(self.events(node, f"{role}.state"))
        self.lab.agent_reload(node)
        deadline_s = time.monotonic() + PATIENCE_S
        while time.monotonic() < deadline_s:
            states = self.events(node, f"{role}.state")
            if len(states) > known and is_done(states[-1]):
                return states[-1]
            time.sleep(0.02)
        log = (self.directory / node / "agent.log").read_text(errors="replace").splitlines()
        raise AssertionError(f"{node} did not apply its spec: {log[-5:]}")

    def withdraw(self, node: str, role: str) -> None:
        """Take a role away from a node, and wait until the agent has noted that: it writes the same file."""
        self._revision += 1
        wanted = {role: {"revision": self._revision, "spec": None}}
        path = self.directory / node / "desired.json"
        path.write_text(json.dumps(wanted))
        self.lab.agent_reload(node)
        wait_until(lambda: role not in json.loads(path.read_text()), f"{role} has ended")

    def journal(self, node: str) -> list[dict[str, Any]]:
        """Return what a node's agent told so far."""
        return journal_of(self.directory / node)

    def events(self, node: str, name: str) -> list[dict[str, Any]]:
        """Return the data of all events of a name."""
        return [line["data"] for line in self.journal(node) if line.get("event") == name]

    def install(self, runs: Sequence[Run], *, active: int | None = None, trace: object = None) -> None:
        """Install epochs on all servers, then at the classifier, and make one of them active (the last by default)."""
        for server in SERVERS:
            self.want(server, "chains.server", self.server_spec(server, runs))
        self.want("dc-classifier", "chains.classifier", self.classifier_spec(runs, active, trace))

    def server_spec(self, server: str, runs: Sequence[Run]) -> dict[str, Any]:
        """Return the spec of a server."""
        rows: dict[str, dict[str, Any]] = {}
        for run in runs:
            for instance, operator in run.nfs_on(server).items():
                index, route = operator.nf_index or 0, operator.route
                nf = run.chain.nfs[index]
                params = dict(run.params.get((index, route), nf.params))
                key = f"{instance} {nf.type} {sorted(params.items())}"
                row = rows.setdefault(
                    key,
                    {
                        "instance": instance,
                        "type": nf.type,
                        "params": params,
                        "path": run.path,
                        "route": route,
                        "return_path": return_number(run.path) if run.back else 0,
                        "indexes": {},
                        "port": run.ports.get(index, 0),
                        "appliances": run.appliances.get(nf.name),
                        "is_steered": run.is_steered(index),
                        **reassembly_to_json(nf),
                    },
                )
                row["indexes"][str(run.epoch)] = index
        paths = [path for run in runs for path in run.path_specs()]
        return {"fabric": "fabric", "paths": paths, "nfs": list(rows.values())}

    def classifier_spec(
        self, runs: Sequence[Run], active: int | None = None, trace: object = None
    ) -> dict[str, Any]:
        """Return the spec of the classifier."""
        epochs = {run.path: run.epoch for run in runs}
        back = {return_number(run.path): run.epoch for run in runs if run.back}
        if active is not None:
            epochs = dict.fromkeys(epochs, active)
        return {
            "fabric": "fabric",
            "ingress": "ingress",
            "egress": "egress",
            "rules": [{"path": path, "match": {}} for path in epochs],
            "return_rules": [{"path": path, "match": {}} for path in back],
            "paths": [path for run in runs for path in run.path_specs()],
            "active": {str(path): epoch for path, epoch in {**epochs, **back}.items()},
            **({"trace": trace} if trace is not None else {}),
        }

    def pass_through(
        self, frames: Sequence[bytes], rate_pps: float, *, idle_s: float = 1.5, due: int = 0
    ) -> tuple[list[bytes], float]:
        """Send frames through the rack; return what came out, in order, and the packets per second received."""
        with self.sending(frames, rate_pps, idle_s=idle_s, due=due) as answer:
            pass
        return answer["frames"], answer["captured"] / max(answer["seconds"], 1e-9)

    def assert_output(self, frames: Sequence[bytes], rate_pps: float, wanted: Sequence[bytes]) -> None:
        """Send frames through the rack and check that exactly ``wanted`` comes out, in order."""
        found, _ = self.pass_through(frames, rate_pps, due=len(wanted))
        assert found == list(wanted), f"{len(found)} frames came out and differ from the {len(wanted)} wanted"

    @contextlib.contextmanager
    def sending(
        self, frames: Sequence[bytes], rate_pps: float, *, idle_s: float = 1.5, due: int = 0
    ) -> Iterator[dict[str, Any]]:
        """Send frames while the body runs; afterwards the dictionary holds ``frames``, ``captured``, ``seconds``.

        The capture waits for ``due`` frames, then ends when no frame has come for ``idle_s``.
        """
        with tempfile.TemporaryDirectory(dir=self.directory) as name:
            sent, caught = Path(name, "sent.pcap"), Path(name, "caught.pcap")
            with sent.open("wb") as file:
                write_pcap(file, ((0, frame) for frame in frames))
            limit_s = len(frames) / rate_pps * 4 + PATIENCE_S
            answer: dict[str, Any] = {}
            capture = [*TRAFFIC, "capture", str(caught), str(len(frames) * 2), str(idle_s), str(due)]
            catching = threading.Thread(
                target=lambda: answer.update(self.lab.exec("dc-sink", capture, limit_s)), daemon=True
            )
            catching.start()
            deadline_s = time.monotonic() + PATIENCE_S
            while not caught.with_suffix(".ready").exists():
                assert time.monotonic() < deadline_s, answer
                time.sleep(0.01)
            send = [*TRAFFIC, "send", str(sent), str(rate_pps)]
            done: dict[str, Any] = {}

            def send_all() -> None:
                try:
                    done.update(self.lab.exec("dc-generator", send, limit_s))
                finally:
                    caught.with_suffix(".sent").touch()

            sending = threading.Thread(target=send_all, daemon=True)
            sending.start()
            yield answer
            sending.join()
            catching.join()
            assert done["exit_code"] == 0, done
            assert answer["exit_code"] == 0, answer
            answer.update(json.loads(answer["stdout"]), sent=json.loads(done["stdout"]))
            with caught.open("rb") as frames_file:
                answer["frames"] = [frame for _, frame in read_pcap(frames_file)]


def nf_pids(lab, server):
    """Return the processes that run the NFs of a server in a lab, as text."""
    forwarder = lab.exec(server, ["pgrep", "-of", f"apps.chains.agent.forwarder server {server}"])["stdout"]
    return lab.exec(server, ["pgrep", "-x", "-P", forwarder.strip(), "nf-host"])["stdout"].split()


def loops_ensure() -> None:
    """Compile the loops that carry chains, unless they are kept: forwarders wait for them."""
    wait_until_ready("apps.chains.agent.fast.warming")


@contextlib.contextmanager
def rack(topology: str = "datacenter") -> Iterator[Rack]:
    """Run the data centre, or another topology with its node names, without portal."""
    loops_ensure()
    with tempfile.TemporaryDirectory(prefix="nfvrack-") as name:
        agents = Path(name, "agents")
        for node in ("dc-classifier", *SERVERS):
            (agents / node).mkdir(parents=True)
        arguments = ["--agents-dir", str(agents), "--portal", "none", "--journal"]
        with launched_lab(Path(name), topology, arguments) as lab:
            yield Rack(lab, agents)
