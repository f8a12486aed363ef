"""A bed: a portal in private namespaces, and the agents and programs on its machines."""

import os
import signal
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from itertools import count
from pathlib import Path
from shutil import rmtree
from unittest.mock import patch

from nfvportal.datapath.plane.jit.directory import cache_directory
from tests.bed.network import (
    PORTAL_ADDRESS,
    add_management,
    inside,
    kill_all,
    machines,
    pids_of,
    private_namespaces,
    remove_machine,
)
from tests.bed.portal import WholePortal, whole_portal
from tests.bed.processes import Processes
from tests.bed.traffic import PROGRAM
from tests.support.ending import process_end
from tests.support.waiting import PATIENCE_S, wait_until

# Arguments of env: in the checkout, Python would import that instead of the archive.
FROM_ARCHIVE = ("-C", "/")
# An agent's default is the Python below our environment, which has none of its packages.
BASE_PYTHON = f"PATH={Path(sys.executable).resolve().parent}:{os.environ['PATH']}"
EXPORT = "config/export?format=json"


def with_numba(python: Path = Path(sys.executable)) -> tuple[str, str]:
    """Return the variables that give an enrolled agent a Python with numba, and our compiled kernels."""
    return f"PATH={python.parent}:{os.environ['PATH']}", f"NFV_CACHE_DIR={cache_directory()}"


def with_packages(python: Path) -> tuple[str, ...]:
    """Return the variables of an agent that runs its archive in an environment with NF packages and programs."""
    return *FROM_ARCHIVE, *with_numba(python), f"NFV_PROGRAMS_FOLDER={python.parents[1]}"


class Bed:
    """A device's agent runs on the machine of the same name.

    Attributes:
        served: (machine, service) -> the output of that ``serve``.
    """

    def __init__(self, portal: WholePortal, processes: Processes, outside: ThreadPoolExecutor) -> None:
        self.portal, self.operator = portal, portal.operator
        self.served: dict[tuple[str, str], Path] = {}
        self._outside, self._numbers = outside, count()
        # An agent lives as long as its machine, and any other program as long as its scenario.
        self._agents = self._programs = processes

    def outside(self, function, *arguments):
        """Call a function in this machine's own network, for example to reach the package index."""
        return self._outside.submit(function, *arguments).result()

    def start(self, machine: str, *command: str) -> Path:
        """Run a program until the scenario ends; return the file with its output."""
        return self._start(self._programs, machine, *command)

    def _start(self, processes: Processes, machine: str, *command: str) -> Path:
        name = f"{machine}-{next(self._numbers)}"
        processes.start(name, inside(machine, *command))
        return processes.log(name)

    def serve(self, machine: str, *services: str) -> None:
        """Run servers of ``traffic_program.py``."""
        for service in services:
            self.served[machine, service] = self.start(machine, *PROGRAM, service)

    def agent_folder(self, device: str) -> Path:
        return self.portal.folder / device

    def enrol(self, device: str, command: str, *environment: str) -> None:
        """Paste an enrolment command, and wait until the portal knows the device's interfaces.

        Args:
            environment: arguments of ``env``.
        """
        shell = f"NFV_AGENT_FOLDER={self.agent_folder(device)} sh -s -- --foreground"
        command = command.replace("$(command -v sudo) sh", shell)
        log = self._start(self._agents, device, "env", BASE_PYTHON, "env", *environment, "sh", "-c", command)
        wait_until(lambda: "is enrolled" in log.read_text(), f"{device} enrols")

    def start_agent(self, device: str, state_dir: Path | None = None) -> None:
        """Start the checkout's agent with a new token, without an enrolment."""
        token = self.portal.folder / f"{device}.token"
        token.write_text(self.operator.new_token(self.operator.device_id(device)))
        self._start(
            self._agents, device, sys.executable, "-m", "nfvportal.agent", "--device", device,
            "--token-file", str(token), "--portal", self.portal.url.replace("http:", "ws:"),
            "--state-dir", str(state_dir or self.agent_folder(device)),
        )  # fmt: skip

    def stop_agent(self, device: str, number: int = signal.SIGTERM) -> Callable[..., Path]:
        """Return a function that starts it again, with any further arguments and variables, or another ``cwd``."""
        for pid in pids_of(device):
            process = Path(f"/proc/{pid}")
            with suppress(OSError):
                command = (process / "cmdline").read_text().split("\0")[:-1]
                if command[1:3] == ["-m", "nfvportal.agent"]:
                    cwd = (process / "cwd").readlink()
                    environment = (process / "environ").read_text().split("\0")[:-1]
                    assert process_end(pid, number, PATIENCE_S)
                    return partial(self._start_again, device, environment, command, cwd=cwd)
        raise AssertionError(f"{device} has no agent")

    def _start_again(
        self, device, environment, command, *arguments: str, cwd: Path, **variables: str
    ) -> Path:
        added = map("=".join, variables.items())
        return self._start(
            self._agents, device, "env", "-C", str(cwd), *environment, *added, *command, *arguments
        )

    def restart_with_nfs(self, device: str) -> None:
        """Restart an agent together with its NFs, which would outlive a SIGTERM."""
        start = self.stop_agent(device, signal.SIGINT)
        wait_until(lambda: not pids_of(device), "the agent's processes end")
        start()

    def wait_faultless(self) -> None:
        """Wait until no site has a cause of alarm. A bed needs this if its tests run jobs in stages.

        ``scenario`` deletes all alarms. A fault that lasts would return as a new alarm, and stop such a job.
        """
        faults = "SELECT 1 FROM alarms_alarm WHERE lasts AND COALESCE(site_id, device_id) IS NOT NULL"
        self.operator.wait(lambda: not self.portal.ask(faults), "no site has a fault")

    @contextmanager
    def scenario(self) -> Iterator["Bed"]:
        """Undo a block: its programs, its machines, its changes to the configuration, and its alarms.

        History stays, such as events. So does what the block's own commands changed on older machines.
        """
        configuration, older = self.operator.get(EXPORT), machines()
        with Processes(self.portal.folder) as programs, patch.object(self, "_programs", programs):
            yield self
        current = self.operator.get(EXPORT)
        for chain in _deployed(current) - _deployed(configuration):
            self.operator.run_job(f"chains/chains/{chain}/remove")
        for name in machines() - older:
            remove_machine(name)
            rmtree(self.agent_folder(name), ignore_errors=True)
        if current != configuration:
            self._restore({section: [] for section in current} | configuration)
        self.portal.forget_alarms()

    def _restore(self, configuration) -> None:
        operator = self.operator
        kept = {device["name"] for device in configuration["devices"]}
        active = [
            row["name"]
            for row in operator.rows("inventory/devices")
            if row["name"] not in kept and row["roles"]
        ]
        if active:  # such a device can be deleted only after its uses, and then its roles
            operator.prune_to(
                {name: rows for name, rows in configuration.items() if name not in ("sites", "devices")}
            )
        for name in active:
            operator.change("inventory/devices", name, roles=[])
        operator.prune_to(configuration)
        pending = "SELECT 1 FROM inventory_devicemark"
        operator.wait(lambda: not self.portal.ask(pending), "the desired states are computed")
        for device in operator.rows("inventory/devices"):
            if device["name"] in machines() and operator.role_states(device["id"]):
                operator.wait_applied(device["name"])


def _deployed(configuration) -> set[str]:
    return {chain["name"] for chain in configuration.get("chains.chains", ()) if chain.get("deployed")}


@contextmanager
def new_bed(topology: Callable[[Bed], None] | None = None, **settings: str) -> Iterator[Bed]:
    """Yield a bed with these portal settings, in which a topology has been built.

    Raises:
        LabForbidden: this machine does not allow it. A test is then skipped.
    """
    with ExitStack() as stack:
        outside = stack.enter_context(ThreadPoolExecutor(1))
        outside.submit(int).result()  # starts its thread, which stays in these namespaces
        stack.enter_context(private_namespaces())
        add_management()
        portal = stack.enter_context(
            whole_portal("--no-lab", "--no-demo", "--host", PORTAL_ADDRESS, **settings)
        )
        stack.callback(lambda: [kill_all(name) for name in machines()])
        bed = Bed(portal, stack.enter_context(Processes(portal.folder)), outside)
        if topology:
            topology(bed)
        yield bed
