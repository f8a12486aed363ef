"""One running program: its start, its output, and reloading it."""

import os
import signal
import threading
import time
from collections import deque
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final

from apps.chains.agent.hosts.programs.event_log import EventLog
from apps.chains.agent.hosts.programs.launch import launch, write_files
from apps.chains.agent.hosts.programs.two_sided import is_listening
from apps.chains.engine.nfs.alerts import Alert
from apps.chains.engine.programs.manifest import EVENTS_FILE, Manifest
from apps.chains.engine.programs.output import Deduplicator, OutputParser
from nfvportal.datapath.linux.descriptors import readable
from nfvportal.datapath.plane.packet_socket import is_listened_to

LINE_BYTES_MAX: Final = 1 << 18
_LINES_KEPT: Final = 20
_POLL_S: Final = 0.01


class ProgramProcess:
    """Starts a program in the calling thread's network namespace. The program ends with that thread.

    Args:
        params: have passed ``Manifest.checked``.
        on_alert: receives each alert, and whether its packet was blocked, in a separate thread.
        on_release: receives the flow key of each connection that the program releases, in that thread.

    Raises:
        OSError: the program cannot be executed.
    """

    def __init__(
        self,
        manifest: Manifest,
        params: Mapping[str, Any],
        directory: Path,
        on_alert: Callable[[Alert, bool], None],
        on_release: Callable[[bytes], None] = lambda key: None,
    ) -> None:
        self._manifest, self._directory, self._on_alert = manifest, directory, on_alert
        self._on_release, self._intercept_port = on_release, manifest.intercepted_port(params)
        self._parser = OutputParser(manifest.output, params)
        self._recent = Deduplicator(manifest.deduplicate_s)
        self._log: deque[str] = deque(maxlen=_LINES_KEPT)
        self._first_errors: list[str] = []
        self._event_log = EventLog(directory, manifest.log) if manifest.log else None
        self._awaited = manifest.ready  # the reader resets it when a line matches
        self._has_closed_output = threading.Event()
        write_files(manifest, params, directory)
        (directory / EVENTS_FILE).unlink(missing_ok=True)
        os.mkfifo(directory / EVENTS_FILE)
        # Also open for writing, so that it does not end when the program reopens its log.
        events = os.open(directory / EVENTS_FILE, os.O_RDWR)
        self._process = launch(manifest, manifest.command, params, directory)
        assert self._process.stdout is not None
        threading.Thread(target=self._read, args=(self._process.stdout.fileno(), events), daemon=True).start()

    @property
    def counters(self) -> dict[str, int]:
        """The counters from its output so far."""
        return self._parser.counters.copy()

    @property
    def load_error(self) -> str:
        """The first errors that it printed since its start or last reload; empty if there were none."""
        return self._manifest.error_message(self._first_errors)

    def is_ready(self) -> bool:
        """Whether it has printed its ``ready`` line or, without one, captures packets or listens."""
        if self._manifest.ready:
            return self._awaited is None
        if self._intercept_port:
            return is_listening(self._intercept_port)
        return is_listened_to("lan" if self._manifest.is_two_sided else "in")

    def require_alive(self) -> None:
        """Raise ``ChildProcessError``, with the program's last error, if it has exited."""
        if (code := self._process.poll()) is None:
            return
        if code == -signal.SIGKILL:  # from outside, so its output explains nothing
            raise ChildProcessError(f"{self._manifest.program} was killed by signal {-code}")
        self._has_closed_output.wait(1.0)
        raise self._failure(f"exited with code {code}" if code >= 0 else f"was killed by signal {-code}")

    def wait_until(self, condition: Callable[[], bool], goal: str) -> None:
        """Wait for the program; ``goal`` completes "did not".

        Raises:
            ChildProcessError: it exited, or exceeded the manifest's timeout.
        """
        deadline_s = time.monotonic() + self._manifest.timeout_s
        while not condition():
            self.require_alive()
            if time.monotonic() > deadline_s:
                raise self._failure(f"did not {goal} within {self._manifest.timeout_s:g} s")
            time.sleep(_POLL_S)

    def reload(self, params: Mapping[str, Any]) -> None:
        """Rewrite its files, signal it, and wait until it confirms. Raises as ``wait_until`` does."""
        assert self._manifest.reload is not None
        write_files(self._manifest, params, self._directory)
        self._first_errors = []
        self._parser.params, self._awaited = params, self._manifest.reload.done
        self._process.send_signal(self._manifest.reload.signal)
        self.wait_until(lambda: self._awaited is None, "reload")

    def _failure(self, what: str) -> ChildProcessError:
        message = self._manifest.error_message(list(self._log))
        return ChildProcessError(f"{self._manifest.program} {what}" + (f": {message}" if message else ""))

    def _read(self, output: int, events: int) -> None:
        pending = {output: b"", events: b""}
        while True:
            for descriptor in readable(list(pending)):
                data = os.read(descriptor, 1 << 16)
                *lines, rest = (pending[descriptor] + (data or b"\n")).split(b"\n")
                pending[descriptor] = rest[:LINE_BYTES_MAX]
                if self._event_log and descriptor == events:
                    self._event_log.write(lines)
                for line in lines:
                    self._take(line.decode(errors="replace"), is_log=descriptor == output)
                if not data:
                    del pending[descriptor]
                    self._has_closed_output.set()

    def _take(self, line: str, *, is_log: bool) -> None:
        if self._awaited is not None and self._awaited.search(line):
            self._awaited = None
        found = self._parser.parse(line)
        if self._parser.released:
            self._on_release(self._parser.released)
        if found:
            alert, is_blocked = found
            if self._recent.admit(found, time.monotonic()):
                self._on_alert(alert, is_blocked and self._manifest.is_inline)
        elif is_log:
            self._log.append(line)
            if len(self._first_errors) < 2 and self._manifest.errors and self._manifest.errors.search(line):
                self._first_errors.append(line)
