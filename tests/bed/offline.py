"""A real agent without a portal. The test writes its desired states, and reads its journal."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Sequence
from contextlib import suppress
from itertools import count
from pathlib import Path

from nfvportal.agent.files import replace_json
from nfvportal.datapath.linux.syscalls import die_with_parent
from tests.bed.network import HERE, inside
from tests.support.journal import journal_of
from tests.support.waiting import wait_until


class AgentFiles:
    """The state directory of an agent that runs with ``--journal``.

    Args:
        reload: makes the agent read its desired states again.
    """

    def __init__(self, folder: Path, reload) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        self.folder, self._reload = folder, reload
        self.desired: dict[str, dict] = {}
        self._revisions = count(1)
        self._earlier_log = 0  # the length of what earlier runs of the agent logged

    def want(self, role: str, spec) -> None:
        """Change a role's desired state, without waiting until it is applied."""
        self.change({role: spec})

    def change(self, specs: dict) -> None:
        """Change several roles at once. ``None`` withdraws one."""
        for role, spec in specs.items():
            self.desired[role] = {"revision": next(self._revisions), "spec": spec}
        replace_json(self.folder / "desired.json", self.desired)
        self._reload()

    def wait_withdrawn(self) -> None:
        """Wait until the withdrawn roles are undone. Until then the agent rewrites the file, and undoes changes."""
        self.desired = {role: each for role, each in self.desired.items() if each["spec"] is not None}
        wait_until(lambda: self.stored() == self.desired, "the withdrawn roles have ended")

    def wait_applied(self) -> None:
        """Wait until the agent has applied the last revision of each role without an error."""
        for role, wanted in self.desired.items():
            line = f"role {role} applied revision {wanted['revision']}\n"
            wait_until(
                lambda line=line: line in self.log()[self._earlier_log :], f"{self.folder.name}: {line}"
            )

    def withdraw(self, *roles: str) -> None:
        """Take roles away one after the other, and wait until they are undone."""
        for role in roles:
            self.want(role, None)
            self.wait_withdrawn()

    def stored(self) -> dict[str, dict]:
        """Return the desired states that are on the agent's disk."""
        return json.loads((self.folder / "desired.json").read_text())

    def log(self) -> str:
        path = self.folder / "agent.log"
        return path.read_text(errors="replace") if path.exists() else ""

    def events(self, name: str) -> list[dict]:
        """Return the data of all events of a type, oldest first."""
        return [line["data"] for line in journal_of(self.folder) if line.get("event") == name]

    def state(self, role: str) -> dict:
        """Return the state that a role reported last; empty if it has reported none."""
        states = self.events(f"{role}.state")
        return states[-1] if states else {}

    def batches(self, role: str) -> list[dict[str, list]]:
        """Return the columns of a role's samples, oldest batch first."""
        lines = journal_of(self.folder)
        return [line["samples"] for line in lines if "samples" in line and line["role"] == role]

    def rows(self, role: str, column: str) -> list[dict]:
        """Return the rows of all batches that have a column."""
        batches = [batch for batch in self.batches(role) if column in batch]
        return [
            dict(zip(batch, row, strict=True))
            for batch in batches
            for row in zip(*batch.values(), strict=True)
        ]


class OfflineAgent(AgentFiles):
    """The checkout's agent on a machine. As a context, it ends with all that it has started, and prints its log."""

    def __init__(self, device: str, folder: Path, machine: str = HERE) -> None:
        super().__init__(folder, self._hang_up)
        self.device, self.machine = device, machine
        self.process: subprocess.Popen[bytes] | None = None
        self._groups: list[int] = []

    def __enter__(self) -> "OfflineAgent":
        return self

    def __exit__(self, *_) -> None:
        self.stop()
        print(f"--- {self.device}\n{self.log()}", file=sys.stderr, flush=True)

    def start(self, *arguments: str, under: Sequence[str] = (), cwd: Path | None = None) -> None:
        """Launch it, and wait until it runs."""
        self.launch(*arguments, under=under, cwd=cwd)
        self.wait_running()

    def launch(self, *arguments: str, under: Sequence[str] = (), cwd: Path | None = None) -> None:
        """Start it on the desired states so far. Call ``wait_running`` before the next ``want``.

        Args:
            under: a command that executes the agent.
            cwd: another source tree.
        """
        options = ("--device", self.device, "--portal", "none", "--journal", "--state-dir", str(self.folder))
        command = inside(self.machine, *under, sys.executable, "-m", "nfvportal.agent", *options, *arguments)
        self._earlier_log = len(self.log())
        with (self.folder / "agent.log").open("a") as log:
            self.process = subprocess.Popen(
                command, stderr=log, cwd=cwd, preexec_fn=die_with_parent, process_group=0
            )
        self._groups.append(self.process.pid)

    def wait_running(self) -> None:
        wait_until(self._handles_hang_up, f"the agent of {self.device} runs")

    def stop(self, number: int = signal.SIGKILL, *, keeps_children: bool = False) -> None:
        """End the agent with a signal, and then kill what it has started in its process group."""
        if self.process is not None:
            self.process.send_signal(number)
            self.process.wait()
            self.process = None
        while self._groups and not keeps_children:
            with suppress(ProcessLookupError):
                os.killpg(self._groups.pop(), signal.SIGKILL)

    def _hang_up(self) -> None:
        if self.process is not None:
            self.process.send_signal(signal.SIGHUP)

    def _handles_hang_up(self) -> bool:
        assert self.process.poll() is None, self.log()
        status = Path(f"/proc/{self.process.pid}/status").read_text()
        caught = int(status.partition("SigCgt:")[2].split()[0], 16)
        return bool(caught >> (signal.SIGHUP - 1) & 1)
