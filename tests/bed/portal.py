"""A whole portal of its own: ``manage.py up`` on a free port with a temporary state directory."""

import contextlib
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import psycopg2
import pytest
import yaml

from nfvportal.lab.client import LabClient, LabUnavailable
from nfvportal.lab.topology import TOPOLOGIES
from nfvportal.supervise.paths import Paths
from nfvportal.supervise.postgres import postgres_plan
from nfvportal.supervise.tether import tether
from tests import CHECKOUT
from tests.support.commands import Commands
from tests.support.template import tables_copy, tables_template

# Portals that run now, for whoever tells of a failed test.
RUNNING: "list[WholePortal]" = []
READY_WITHIN_S = 180.0
STOP_WITHIN_S = 120.0
DISK_BYTES = 4 << 30  # a limit: memory is taken only for what is written
# Documentation addresses, so that no gateway of a test pings a public host.
INTERNET_TARGETS = ("192.0.2.101", "192.0.2.102", "192.0.2.103")
PASSWORD = re.compile(r"one-time password (\S+)")
# What the surrounding test run has set for its own servers must not leak into this portal.
OWN_NAMES = {
    "DATABASE_URL", "VALKEY_URL", "SECRET_KEY", "FIELD_KEYS", "LAB_ENABLED", "LAB_SOCKET", "LAB_TOPOLOGY", "PORT",
    "DEBUG", "NFV_PROFILE", "NFV_STATE_DIR", "NFV_RUN_DIR", "PORTAL_ORIGINS", "ALLOWED_HOSTS",
}  # fmt: skip


@dataclass(frozen=True, slots=True)
class WholePortal:
    """A running portal; ``environment`` is what its commands need to find it."""

    url: str
    password: str
    paths: Paths
    process: subprocess.Popen[bytes]
    environment: dict[str, str]
    output_path: Path
    commands: Commands

    def instance(self) -> dict[str, Any]:
        """Return what ``instance.json`` says now."""
        content: dict[str, Any] = json.loads(self.paths.instance.read_text())
        return content

    def lab(self) -> LabClient:
        """Return the portal's lab, reached without the portal; the test is skipped where there is none."""
        client = LabClient(self.paths.lab_socket)
        try:
            client.status()
        except LabUnavailable:
            pytest.skip("no lab: this machine forbids its namespaces")
        return client

    def manage(self, *arguments: str, timeout_s: float = 120) -> str:
        """Run a management command against this portal and return what it printed."""
        done = self.commands.run(*arguments, timeout_s=timeout_s)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def ask(self, query: str) -> list[tuple[Any, ...]]:
        """Return what the portal's database answers."""
        connection = psycopg2.connect(self.instance()["database_url"])
        with contextlib.closing(connection), connection.cursor() as cursor:
            cursor.execute(query)
            return cursor.fetchall()

    @contextlib.contextmanager
    def full_disk(self) -> Iterator[None]:
        """Leave no byte free on the disk of the state directory, until the block ends."""
        # PostgreSQL starts anew when a checkpoint or a new file of its log finds no room: neither is due for minutes.
        self.ask("SELECT pg_switch_wal(); CHECKPOINT; SELECT 1")
        # Refused when more was written since we looked.
        while not self._resize_disk(shutil.disk_usage(self.paths.state).used):
            pass
        try:
            yield
        finally:
            self._resize_disk(DISK_BYTES)

    def _resize_disk(self, size_bytes: int) -> bool:
        inside = ["nsenter", "-t", str(self.process.pid), "-m"]
        options = f"remount,size={size_bytes}"
        state = self.paths.state.relative_to(f"/proc/{self.process.pid}/root")
        done = subprocess.run(
            [*inside, "mount", "-o", options, f"/{state}"], capture_output=True, check=False
        )
        return done.returncode == 0

    def last_words(self, lines: int = 12) -> str:
        """Return the ends of all logs of the portal and of its lab's agents: beat's schedule tells nothing."""
        logs = sorted({*self.paths.logs.glob("*.log"), *self.paths.state.glob("agents/*/*.log")})
        ends = {log: _output(log).splitlines()[-lines:] for log in logs if log.name != "beat.log"}
        return "\n".join(f"--- {log.parent.name}/{log.name}\n" + "\n".join(end) for log, end in ends.items())


# A machine that runs tests has pauses that 30 ms of patience takes for failures of a link; each would double the wait
# for the next restoration, up to a minute. And 100 probes a second are most of what a quiet branch costs.
PATIENCE = """
from apps.wan.models import SitePair
from nfvportal.inventory.desired_states import devices_mark
for pair in SitePair.objects.all():
    pair.probe_interval_ms = 30
    pair.probe_multiplier = 10
    pair.hold_max_s = 2
    pair.save()
    devices_mark([pair.gateway_a_id, pair.gateway_b_id])
"""


def _output(path: Path) -> str:
    return path.read_text(errors="replace")


def _wait_ready(process: subprocess.Popen[bytes], paths: Paths, output_path: Path) -> str:
    """Wait for the address and the one-time password; return the password."""
    deadline_s = time.monotonic() + READY_WITHIN_S
    while True:
        found = PASSWORD.search(_output(output_path))
        if found and paths.instance.exists():
            return found[1]
        if process.poll() is not None or time.monotonic() > deadline_s:
            logs = "\n".join(
                f"--- {log.name}\n{_output(log)[-1500:]}" for log in sorted(paths.logs.glob("*.log"))
            )
            raise RuntimeError(f"the portal did not start:\n{_output(output_path)}\n{logs}")
        time.sleep(0.05)


def _own_disk(folder: Path) -> list[str]:
    """Return what starts a command with a disk of its own at ``folder``, which ends with it."""
    folder.mkdir()
    tables = f"cp -a {tables_template()} {folder}/pg"
    mount = f'mount -t tmpfs -o size={DISK_BYTES},mode=755 tmpfs {folder} && {tables} && exec "$@"'
    return ["unshare", "--mount", "sh", "-c", mount, "sh"]


def _slower_branch(folder: Path, rate_ratio: float) -> str:
    """Write the topology ``branch`` with slower links; return its path. Queues keep their delay."""
    tree = yaml.safe_load((TOPOLOGIES / "branch.yml").read_text())
    for link in tree["links"].values():
        for name in {"rate_bps", "queue_bytes"} & link.keys():
            link[name] = int(link[name] * rate_ratio)
    path = folder / "branch.yml"
    path.write_text(yaml.safe_dump(tree))
    return str(path)


@contextlib.contextmanager
def whole_portal(
    *arguments: str,
    rate_ratio: float = 1.0,
    profile: str = "",
    has_disk: bool = False,
    allowed_hosts: str = "",
) -> Iterator[WholePortal]:
    """Start a portal with ``manage.py up --port 0`` and further arguments; end it and remove its files after.

    Args:
        rate_ratio: of the branch's links: who only looks at traffic leaves the processor to others.
        profile: ``production``, or the default.
        has_disk: whether the state directory is a disk of its own, for ``full_disk``. Only root can make one.
        allowed_hosts: the setting of that name, or its default.

    Raises:
        RuntimeError: it did not come up; the message holds its logs.
    """
    base = Path(tempfile.mkdtemp(prefix="nfvwhole-"))
    base.chmod(0o755)  # Postgres under its own user must reach its data below
    paths = Paths(state=base / "state", run=base / "run")
    if not has_disk:
        paths.make_directories()
        tables_copy(postgres_plan(paths, {}))
    environment = {name: value for name, value in os.environ.items() if name not in OWN_NAMES}
    environment |= {"NFV_STATE_DIR": str(paths.state), "NFV_RUN_DIR": str(paths.run), "NFV_PROFILE": profile}
    environment["INTERNET_TARGETS"] = ",".join(INTERNET_TARGETS)
    if allowed_hosts:
        environment["ALLOWED_HOSTS"] = allowed_hosts
    output_path = base / "up.out"
    if "--topology" not in arguments:
        # Half the agents of the demo, and all that most tests look at.
        topology = "branch" if rate_ratio == 1.0 else _slower_branch(base, rate_ratio)
        arguments = (*arguments, "--topology", topology)
    command = [sys.executable, "manage.py", "up", "--port", "0", *arguments]
    with output_path.open("wb") as output:
        process = subprocess.Popen(
            [*_own_disk(paths.state), *command] if has_disk else command,
            cwd=CHECKOUT, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT,
            start_new_session=True, preexec_fn=tether(signal.SIGTERM),
        )  # fmt: skip
    if has_disk:  # mounted where only the portal sees it; others reach it through the portal
        paths = Paths(state=Path(f"/proc/{process.pid}/root{paths.state}"), run=paths.run)
        environment["NFV_STATE_DIR"] = str(paths.state)
    commands = Commands(environment)
    try:
        password = _wait_ready(process, paths, output_path)
        url = str(json.loads(paths.instance.read_text())["web_url"])
        portal = WholePortal(url, password, paths, process, environment, output_path, commands)
        RUNNING.append(portal)
        yield portal
    finally:
        RUNNING[:] = [portal for portal in RUNNING if portal.process is not process]
        commands.end()
        process.send_signal(signal.SIGTERM)
        try:
            process.wait(timeout=STOP_WITHIN_S)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
        shutil.rmtree(base, ignore_errors=True)
