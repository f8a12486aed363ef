"""Runs the processes of ``layout``. They go on while the agent restarts."""

import contextlib
import hashlib
import shutil
import signal
import socket
import subprocess
import tempfile
import time
from collections.abc import Collection
from pathlib import Path
from typing import Final

from apps.wan.lan.agent.resolver.layout import STAGE_PORT, Front, Stage
from apps.wan.shared.agent.name_servers import accepted_settings
from nfvportal.agent.files import memory_folder
from nfvportal.agent.lists import EXCEPTIONS, NAMES
from nfvportal.datapath.linux.commands import COMMAND_TIMEOUT_S, find_program, require_program
from nfvportal.datapath.linux.detached import DetachedProcess
from nfvportal.datapath.linux.repairs import record_check

# A process that is no longer needed still answers the queries that were sent to it.
GRACE_S, START_WITHIN_S = 4.0, 120.0
# The settings come through a pipe, because AppArmor lets Unbound read only its own folders.
_ARGUMENTS: Final = {
    "dnsmasq": ("--keep-in-foreground", "--conf-file=-", "--pid-file="),
    "unbound": ("-d", "-c", "/dev/stdin"),
}
_WITH_LIST: Final = 'cat - && sed "s|.*|local=/&/|" "$0" && sed "s|.*|server=/&/#|" "$1"'


class ResolverProcesses:
    """Its methods block, and raise ``InvalidInputError`` if a program is missing, or ``OSError``.

    Attributes:
        rejected: by port, the settings that a view runs without.
    """

    def __init__(self, state_dir: Path) -> None:
        self._folder = memory_folder(state_dir, "resolver")
        self._unused_s: dict[str, float] = {}
        self._former_hops: dict[int, tuple[str, float]] = {}
        self.rejected: dict[int, list[str]] = {}

    def ensure(self, stages: Collection[Stage], fronts: Collection[Front]) -> None:
        """Start what is missing, the stages in their order. A view changes only once all of those answer."""
        if stages or fronts:
            self._folder.mkdir(exist_ok=True)
            self._folder.chmod(0o755)  # dnsmasq reloads as an ordinary user
        names = {f"{each.program}-{each.address}": each for each in stages}
        for name, stage in names.items():
            if not self._is_running(name):
                self._start(name, stage.settings, (stage.address, STAGE_PORT), stage.folder)
        self._retire({*names, *map(self._front_ensure, fronts)})

    def remove(self) -> None:
        """End all processes at once."""
        for path in self._folder.glob("*.pid"):
            self._stop(path.stem)
        shutil.rmtree(self._folder, ignore_errors=True)

    def _front_ensure(self, front: Front) -> str:
        """Return the name of a view's process."""
        stem, path = f"dnsmasq-{front.port}-", self._folder / f"{front.port}.servers"
        name = stem + hashlib.blake2s(front.settings.encode(), digest_size=4).hexdigest()
        before = path.read_text() if path.exists() else None
        text = front.servers + "".join(f"server={each}\n" for each in self._hops(front, before or ""))
        if text != before:
            path.write_text(text)
            path.chmod(0o644)
        if not self._is_running(name):
            settings, self.rejected[front.port] = accepted_settings(f"{front.settings}servers-file={path}\n")
            for other in self._folder.glob(f"{stem}*.pid"):
                self._stop(other.stem)
            self._start(name, settings, ("127.0.0.1", front.port))
        elif text != before and (process := self._find(name)):
            process.send_signal(signal.SIGHUP)
        return name

    def _hops(self, front: Front, before: str) -> list[str]:
        """dnsmasq forgets the queries to a server that it loses. So the former one stays second for a moment."""
        hops = [line.removeprefix("server=") for line in before.splitlines() if "/" not in line]
        if hops and hops[0] != front.hop:
            self._former_hops[front.port] = hops[0], time.monotonic() + GRACE_S
        former, until_s = self._former_hops.get(front.port, ("", 0.0))
        return list(filter(None, (front.hop, former if time.monotonic() < until_s else "")))

    def _retire(self, wanted: Collection[str]) -> None:
        now_s, names = time.monotonic(), (path.stem for path in self._folder.glob("*.pid"))
        self._unused_s = {name: self._unused_s.get(name, now_s) for name in names if name not in wanted}
        for name, since_s in self._unused_s.items():
            if now_s > since_s + GRACE_S:
                self._stop(name)

    def _find(self, name: str) -> DetachedProcess | None:
        process = DetachedProcess.find(self._folder / f"{name}.pid", name.partition("-")[0].encode())
        return None if process is None or process.has_ended() else process

    def _is_running(self, name: str) -> bool:
        is_running = self._find(name) is not None
        if (self._folder / f"{name}.pid").exists():
            record_check(f"process {name}", name, is_intact=is_running)
        return is_running

    def _stop(self, name: str) -> None:
        if process := self._find(name):
            process.send_signal(signal.SIGTERM)
            process.has_ended(COMMAND_TIMEOUT_S)
        (self._folder / f"{name}.pid").unlink(missing_ok=True)

    def _start(
        self, name: str, settings: str, listens_at: tuple[str, int], version: Path | None = None
    ) -> None:
        """Return once it accepts queries. ``version`` is the folder of a list, which ``sed`` turns into settings."""
        require_program(program := name.partition("-")[0])
        feed = (
            ["sh", "-c", _WITH_LIST, str(version / NAMES), str(version / EXCEPTIONS)] if version else ["cat"]
        )
        with tempfile.TemporaryFile() as errors, tempfile.TemporaryFile(buffering=0) as given:
            given.write(settings.encode())
            given.seek(0)
            with subprocess.Popen(feed, stdin=given, stdout=subprocess.PIPE, stderr=errors) as feeder:
                command = (find_program(program), *_ARGUMENTS[program])
                process = DetachedProcess.start(
                    program, command, stdin=feeder.stdout, stdout=subprocess.DEVNULL, stderr=errors
                )
                (self._folder / f"{name}.pid").write_text(f"{process.pid}\n")
                is_started = _is_listening(process, listens_at)
            if not is_started or feeder.returncode:
                self._stop(name)
                errors.seek(0)
                raise OSError(f"{program} did not start: {errors.read(300).decode(errors='replace')}")


def _is_listening(process: DetachedProcess, address: tuple[str, int]) -> bool:
    until_s = time.monotonic() + START_WITHIN_S
    while not process.has_ended(0.02) and time.monotonic() < until_s:
        with contextlib.suppress(OSError), socket.create_connection(address, 1):
            return True
    return False
