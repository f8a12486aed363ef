"""Supervises the members on this device. Servers keep running while the agent is down, and no data is ever deleted."""

import asyncio
import logging
import time
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import asdict
from pathlib import Path
from random import SystemRandom
from typing import Any, Final, Protocol

from apps.cluster.agent.drivers.connection import tls_context
from apps.cluster.agent.drivers.values import RefusedError
from apps.cluster.agent.server.etcd_backend import EtcdBackend
from apps.cluster.agent.server.process import RestartNeededError, ServerProcess
from apps.cluster.agent.server.raft_backend import RaftBackend
from apps.cluster.agent.server.snapshots import Snapshots
from apps.cluster.agent.server.spec import ServerSpec, Status, parse_server_spec
from nfvportal.agent.backoff import Backoff
from nfvportal.agent.files import replace_bytes
from nfvportal.agent.role import RoleContext

logger = logging.getLogger(__name__)
STEP_EVERY_S: Final = 0.5
REPORT_EVERY_S: Final = 3.0
DATA_LOST: Final = "its data is missing, and a member that has voted must not start empty"


class Backend(Protocol):
    """One kind of server. Methods raise ``RefusedError`` to wait for other members, and ``OSError`` for a fault.

    Attributes:
        log_path: the Raft log; it exists once the member has data.
    """

    log_path: Path
    environment: dict[str, str]

    def files(self, spec: ServerSpec) -> dict[str, bytes]:
        """Return the files of the member's directory, other than certificates."""

    def prepare(self, spec: ServerSpec) -> list[str]:
        """Do what must precede a start, and return the command line."""

    def check(self, spec: ServerSpec) -> Status:
        """Return the status of the running server, or raise ``RestartNeededError``."""


class Server:
    """The role; see ``nfvportal.agent.role.LastingRole``."""

    def __init__(self, context: RoleContext) -> None:
        self._context = context
        self._root = context.state_dir.resolve()
        self._supervisors: dict[str, _Supervisor] = {}

    async def apply(self, spec: Mapping[str, Any]) -> None:
        """Run the members of the spec, and stop all others."""
        wanted = {server.folder: server for server in parse_server_spec(spec)}
        for name in self._supervisors.keys() - wanted.keys():
            supervisor = self._supervisors.pop(name)
            await supervisor.close()
            await asyncio.to_thread(supervisor.process.stop)
        for folder in self._root.iterdir():  # those that an earlier agent started
            if folder.name not in wanted:
                await asyncio.to_thread(ServerProcess(folder).stop)
        for name, server in wanted.items():
            if name not in self._supervisors:
                self._supervisors[name] = _Supervisor(server, self._root / name, self._context)
            self._supervisors[name].spec = server

    def snapshot(self) -> Mapping[str, object]:
        """Return the members; their status is sent as samples."""
        return {"servers": sorted(self._supervisors)}

    async def withdraw(self) -> None:
        """Stop all servers."""
        await self.apply({})

    async def close(self) -> None:
        """Stop supervising."""
        await asyncio.gather(*(supervisor.close() for supervisor in self._supervisors.values()))
        self._supervisors.clear()


class _Supervisor:
    """Keeps one member running and reports its status."""

    def __init__(self, spec: ServerSpec, folder: Path, context: RoleContext) -> None:
        self.spec, self.process = spec, ServerProcess(folder)
        self._folder, self._context = folder, context
        self._snapshots = Snapshots(folder.parent, spec.token)
        self._access, self._backend = spec.access, self._new_backend(spec)
        self._backoff, self._start_at_s = Backoff(SystemRandom(), first_s=1.0), 0.0
        self._has_joined = False
        self._closing = asyncio.Event()
        self._task = asyncio.create_task(self._run())

    async def close(self) -> None:
        """Let the current step finish: a cancelled one could still start the server from its thread."""
        self._closing.set()
        await self._task

    def _new_backend(self, spec: ServerSpec) -> Backend:
        folder, tls = self._folder, tls_context(spec.access)
        return (
            EtcdBackend(folder, tls, self._snapshots) if spec.backend == "etcd" else RaftBackend(folder, tls)
        )

    async def _run(self) -> None:
        reported, report_at_s = Status(""), 0.0
        while not self._closing.is_set():
            spec, is_due = self.spec, time.monotonic() >= report_at_s
            if is_due or reported.revision != spec.revision or not self.process.pid():
                status = await asyncio.to_thread(self._step, spec)
                if is_due or status != reported:
                    reported, report_at_s = status, time.monotonic() + REPORT_EVERY_S
                    row = {"at_s": time.time(), "token": spec.token, "name": spec.name, **asdict(status)}
                    row["snapshots"] = (
                        await asyncio.to_thread(self._snapshots.report) if spec.backend == "etcd" else {}
                    )
                    self._context.sample({name: [value] for name, value in row.items()})
            with suppress(TimeoutError):
                async with asyncio.timeout(STEP_EVERY_S):
                    await self._closing.wait()

    def _step(self, spec: ServerSpec) -> Status:
        try:
            if spec.access != self._access:
                self._access, self._backend = spec.access, self._new_backend(spec)
            self._write_files(spec)
            self.process.rotate_log()
            if not self.process.pid():
                return self._start(spec)
            status = self._backend.check(spec)
        except RestartNeededError as error:
            logger.warning("restarting %s: %s", spec.folder, error)
            self.process.stop()
            return Status("waiting", f"the server is restarting: {error}")
        except RefusedError as error:
            return Status("waiting", str(error))
        except OSError as error:
            return Status("failed", str(error))
        except Exception as error:
            logger.exception("supervision of %s failed", spec.folder)
            return Status("failed", repr(error))
        self._has_joined |= status.state == "running"
        self._backoff.reset()
        return status

    def _start(self, spec: ServerSpec) -> Status:
        if (spec.has_joined or self._has_joined) and not self._backend.log_path.exists():
            return Status("failed", DATA_LOST + (": replace it" if spec.backend == "etcd" else ""))
        reason = self.process.exit_reason()
        if time.monotonic() >= self._start_at_s:
            self.process.start(self._backend.prepare(spec), self._backend.environment)
            self._start_at_s = time.monotonic() + self._backoff.next_s()
            logger.info("started %s%s", spec.folder, reason and f" again: {reason}")
        return Status("failed", reason) if reason else Status("waiting", "the server is starting")

    def _write_files(self, spec: ServerSpec) -> None:
        self._folder.mkdir(mode=0o700, exist_ok=True)
        certificates = {name: text.encode() for name, text in spec.certificates.items()}
        for name, content in (certificates | self._backend.files(spec)).items():
            path = self._folder / name
            if not path.exists() or path.read_bytes() != content:
                replace_bytes(path, content)
