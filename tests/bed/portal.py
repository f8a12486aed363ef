"""The launcher: every portal of a test or benchmark is ``nfvportal up``, started here."""

import contextlib
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from functools import cached_property
from pathlib import Path
from typing import Any

import psycopg2
import pytest
import yaml
from psycopg2.errors import LockNotAvailable

from nfvportal.environment.paths import Paths
from nfvportal.lab.client import LabClient, LabUnavailable
from nfvportal.lab.topology import TOPOLOGIES
from nfvportal.server.postgres import postgres_plan
from tests import CHECKOUT
from tests.bed.client import Operator
from tests.bed.processes import end, log_ends, spawn
from tests.support.commands import Commands
from tests.support.template import tables_copy, tables_template
from tests.support.waiting import wait_until

# The portals whose logs go into the report of a failed test.
RUNNING: "list[WholePortal]" = []
MANAGE = (sys.executable, "manage.py")
READY_WITHIN_S = 600
FILLER_BYTES = 320 << 20
DISK_BYTES = 4 << 30  # a limit: memory is taken only for what is written
# Documentation addresses, so that no gateway of a test pings a public host.
INTERNET_TARGETS = ("192.0.2.101", "192.0.2.102", "192.0.2.103")
PASSWORD = re.compile(r"one-time password (\S+)")
# What the surrounding test run has set for its own servers must not leak into this portal.
OWN_NAMES = {
    "DATABASE_URL", "VALKEY_URL", "SECRET_KEY", "FIELD_KEYS", "LAB_ENABLED", "LAB_SOCKET", "LAB_TOPOLOGY", "PORT",
    "DEBUG", "NFV_PROFILE", "NFV_STATE_DIR", "NFV_RUN_DIR", "PORTAL_ORIGINS", "ALLOWED_HOSTS",
}  # fmt: skip
# A machine that runs tests has pauses that 30 ms of patience takes for failures of a link; each would double the wait
# for the next restoration, up to a minute. And 100 probes a second are most of what a quiet branch costs.
PATIENCE = """
from apps.wan.pairs.portal.models import SitePair
from nfvportal.portal.inventory.desired_states import devices_mark
for pair in SitePair.objects.all():
    pair.probe_interval_ms = 60
    pair.probe_multiplier = 5
    pair.hold_max_s = 2
    pair.save()
    devices_mark([pair.gateway_a_id, pair.gateway_b_id])
"""


def portal_environment(**settings: str) -> dict[str, str]:
    """Return this process's environment without the test run's own servers, and with some settings."""
    kept = {name: value for name, value in os.environ.items() if name not in OWN_NAMES}
    return kept | {"INTERNET_TARGETS": ",".join(INTERNET_TARGETS)} | settings


class WholePortal:
    """A portal that can be started and stopped repeatedly. As a context, it is stopped at the end.

    Args:
        folder: gets its output, and by default its data.
        program: the command before ``up``.
        environment: by default, ``portal_environment()``.
    """

    def __init__(self, folder: Path, *, program=MANAGE, cwd=CHECKOUT, environment=None) -> None:
        self.folder, self._program, self._cwd = folder, program, cwd
        self.environment = environment or portal_environment()
        if "NFV_STATE_DIR" not in self.environment:
            self.environment |= {"NFV_STATE_DIR": f"{folder}/state", "NFV_RUN_DIR": f"{folder}/run"}
        self.paths = Paths.from_env(self.environment)
        self.process = None
        self.url = self.password = ""

    def __enter__(self) -> "WholePortal":
        RUNNING.append(self)
        return self

    def __exit__(self, _, error, __) -> None:
        if isinstance(error, Exception):
            error.add_note(self.log_ends())
        RUNNING.remove(self)
        self.stop()

    def spawn(self, *arguments: str, **settings: str) -> None:
        """Run ``up``, on a free port unless the arguments name one, and do not wait."""
        command = [*self._program, "up", "--port", "0", *arguments]
        self.process = spawn(command, self.folder / "up.out", cwd=self._cwd, env=self.environment | settings)

    def wait_ready(self) -> bool:
        """Wait until it serves or has ended; return whether it serves."""
        wait_until(
            lambda: "Press Ctrl-C" in self.output() or not self.is_running,
            "the portal starts",
            within_s=READY_WITHIN_S,
        )
        if not self.is_running:
            return False
        self.url = re.search(r"Ready in .*: (http\S+)", self.output())[1]
        if found := PASSWORD.search(self.output()):  # only the first start shows it
            self.password = found[1]
        return True

    def start(self, *arguments: str, **settings: str) -> None:
        """Start it, and wait until it serves."""
        self.spawn(*arguments, **settings)
        assert self.wait_ready(), f"the portal did not start:\n{self.output()}"

    def upgrade(self, *arguments: str) -> None:
        """Replace the portal of an earlier release with the checkout's, on the same data and port."""
        self.stop()
        self._cwd = CHECKOUT
        self.start(*arguments, "--port", self.url.rstrip("/").rpartition(":")[2])

    def stop(self) -> None:
        self.commands.end()
        if self.process:
            end(self.process)

    @property
    def is_running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def output(self) -> str:
        """Return what the last ``up`` has printed."""
        return (self.folder / "up.out").read_text(errors="replace")

    @cached_property
    def operator(self) -> Operator:
        """The first administrator, logged in."""
        return Operator(self.url, self.password)

    @cached_property
    def commands(self) -> Commands:
        return Commands(self.environment)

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

    def ask(self, statement: str, *values: object) -> list[tuple[Any, ...]]:
        """Run SQL in the portal's database, and return its rows."""
        connection = psycopg2.connect(self.environment.get("DATABASE_URL") or self.instance()["database_url"])
        with contextlib.closing(connection), connection, connection.cursor() as cursor:
            cursor.execute(statement, values or None)
            return cursor.fetchall() if cursor.description else []

    def forget_alarms(self) -> None:
        """Spare the next test the time until alarms close, and their count of flaps."""

        def is_deleted() -> bool:
            with contextlib.suppress(LockNotAvailable):  # gives way before a deadlock is detected
                self.ask("SET lock_timeout = 100; TRUNCATE alarms_alarm, alarms_incident CASCADE")
                return True
            return False

        wait_until(is_deleted, "the alarms are deleted")

    def kill(self, part: str, number: int = signal.SIGKILL) -> int:
        """Send a signal to one of the portal's processes; return its id."""
        pid = self.instance()["pids"][part]
        os.kill(pid, number)
        return pid

    def wait_replaced(self, part: str, old_pid: int) -> None:
        wait_until(lambda: self.instance()["pids"][part] not in {0, old_pid}, f"{part} is back")

    @contextlib.contextmanager
    def full_disk(self) -> Iterator[None]:
        """Leave no byte free on the disk of the state directory, until the block ends."""
        # PostgreSQL starts anew when a checkpoint or a new file of its log finds no room: neither is due for minutes.
        self.ask("SELECT pg_switch_wal(); CHECKPOINT; SELECT 1")
        filler = self.paths.state / "filler"
        with filler.open(
            "wb"
        ) as file:  # so that the portal's reserve is a small part of the disk, as of a real one
            os.posix_fallocate(file.fileno(), 0, FILLER_BYTES)
        self.fill_disk()
        try:
            yield
        finally:
            filler.unlink()
            self._resize_disk(DISK_BYTES)

    def fill_disk(self) -> None:
        """In the block of ``full_disk``, also take what has been freed since."""
        # Refused when more was written since we looked.
        while not self._resize_disk(shutil.disk_usage(self.paths.state).used):
            pass

    def _resize_disk(self, size_bytes: int) -> bool:
        inside = ["nsenter", "-t", str(self.process.pid), "-m"]
        options = f"remount,size={size_bytes}"
        state = self.paths.state.relative_to(f"/proc/{self.process.pid}/root")
        done = subprocess.run(
            [*inside, "mount", "-o", options, f"/{state}"], capture_output=True, check=False
        )
        return done.returncode == 0

    def log_ends(self) -> str:
        """Return the ends of the logs of the portal and of its agents."""
        logs = [
            *self.folder.glob("*.out"),
            *self.paths.logs.glob("*.log"),
            *self.paths.agents.glob("*/*.log"),
        ]
        return log_ends(log for log in logs if log.name != "beat.log")


@contextlib.contextmanager
def portal_folder() -> Iterator[Path]:
    """Yield a temporary folder whose path is short enough for Unix sockets."""
    with tempfile.TemporaryDirectory(prefix="nfvwhole-", ignore_cleanup_errors=True) as name:
        Path(name).chmod(0o755)  # PostgreSQL under its own user must reach its data below
        yield Path(name)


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
    *arguments: str, rate_ratio: float = 1.0, has_disk: bool = False, source: Path = CHECKOUT, **settings: str
) -> Iterator[WholePortal]:
    """Yield a new, running portal, whose database has its tables already.

    Args:
        arguments: of ``up``. The default is a lab of the topology ``branch``.
        rate_ratio: of that topology's links. Slower ones need less CPU time.
        has_disk: whether the state directory is a disk of its own, for ``full_disk``. Only root can make one.
        source: the checkout, or the source tree of an earlier release, which makes its own tables.
    """
    with portal_folder() as folder:
        if "--topology" not in arguments:
            topology = "branch" if rate_ratio == 1.0 else _slower_branch(folder, rate_ratio)
            arguments = (*arguments, "--topology", topology)
        program = (*_own_disk(folder / "state"), *MANAGE) if has_disk else MANAGE
        with WholePortal(
            folder, program=program, cwd=source, environment=portal_environment(**settings)
        ) as portal:
            if not has_disk and source == CHECKOUT:
                portal.paths.make_directories()
                tables_copy(postgres_plan(portal.paths, {}))
            portal.start(*arguments)
            if has_disk:  # mounted where only the portal sees it; others reach it through the portal
                portal.environment["NFV_STATE_DIR"] = f"/proc/{portal.process.pid}/root{portal.paths.state}"
                portal.paths = Paths.from_env(portal.environment)
            yield portal
