"""The lab's data centre with offline agents.

dc-generator --- dc-classifier --- dc-sink
                      |
                  dc-switch --- dc-server-1, dc-server-2, dc-server-3
"""

import contextlib
import json
import sys
import tempfile
import threading
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from apps.chains.engine.packets.capture_file import read_pcap, write_pcap
from nfvportal.datapath.plane.jit.builds import wait_until_ready
from nfvportal.lab.client import LabClient
from nfvportal.lab.launch import launched_lab
from tests.bed.offline import AgentFiles
from tests.support.chain_specs import SERVERS, Run, classifier_spec, server_spec
from tests.support.waiting import PATIENCE_S, wait_until

TRAFFIC = [sys.executable, "-m", "tests.support.rack_traffic"]
# How long a capture that has all expected frames waits to show that no other follows.
NO_MORE_S = 0.3


class Rack:
    """A running lab, and the files of its agents by node."""

    def __init__(self, lab: LabClient, directory: Path) -> None:
        self.lab = lab
        self.directory = directory
        self.agents = {
            node: AgentFiles(directory / node, partial(lab.agent_reload, node))
            for node in ("dc-classifier", "dc-switch", *SERVERS)
        }

    def apply(self, node: str, role: str, spec: Mapping[str, Any]) -> dict[str, Any]:
        """Give a node a spec, wait until it is applied, and return the state that the role then reports."""
        agent = self.agents[node]
        known = len(agent.events(f"{role}.state"))
        agent.want(role, spec)
        agent.wait_applied()
        return wait_until(lambda: agent.events(f"{role}.state")[known:], f"{node} reports its state")[-1]

    def install(self, runs: Sequence[Run], *, active: int | None = None, trace: object = None) -> None:
        """Install epochs on all servers, then at the classifier, and make one of them active (the last by default)."""
        for server in SERVERS:
            self.apply(server, "chains.server", server_spec(server, runs))
        self.apply("dc-classifier", "chains.classifier", classifier_spec(runs, active, trace))

    def pass_through(
        self, frames: Sequence[bytes], rate_pps: float, *, idle_s: float = 1.5, due: int = 0
    ) -> tuple[list[bytes], float]:
        """Send frames through the rack; return what came out, in order, and the packets per second received."""
        with self.sending(frames, rate_pps, idle_s=idle_s, due=due) as answer:
            pass
        return answer["frames"], answer["captured"] / max(answer["seconds"], 1e-9)

    def assert_output(self, frames: Sequence[bytes], rate_pps: float, wanted: Sequence[bytes]) -> None:
        """Send frames through the rack and check that exactly ``wanted`` comes out, in order."""
        found, _ = self.pass_through(frames, rate_pps, idle_s=NO_MORE_S, due=len(wanted))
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
            wait_until(caught.with_suffix(".ready").exists, "the capture runs")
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
