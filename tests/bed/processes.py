"""Commands, and processes that end with their test."""

import contextlib
import os
import signal
import subprocess
from pathlib import Path

from nfvportal.server.tether import tether
from tests import CHECKOUT
from tests.support.waiting import PATIENCE_S


def run(*command, may_fail=False, timeout_s=PATIENCE_S, **options) -> str:
    """Run a command and return what it printed."""
    done = subprocess.run(command, capture_output=True, text=True, timeout=timeout_s, check=False, **options)
    assert may_fail or done.returncode == 0, f"{' '.join(map(str, command))}: {done.stdout}{done.stderr}"
    return done.stdout


def spawn(command, log: Path, stop=signal.SIGTERM, **options) -> subprocess.Popen:
    """Start a process in its own session. It gets ``stop`` if the test run is killed."""
    with log.open("wb") as output:
        return subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT,
            start_new_session=True, preexec_fn=tether(stop), **{"cwd": CHECKOUT, **options},
        )  # fmt: skip


def end(process: subprocess.Popen, stop=signal.SIGTERM) -> None:
    """End a process of ``spawn``, with what it started in its process group."""
    if process.poll() is None:
        os.killpg(process.pid, stop)
        try:
            process.wait(PATIENCE_S)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()


class Processes(contextlib.ExitStack):
    """Starts processes that end with the block. Their logs are in ``folder``."""

    def __init__(self, folder: Path) -> None:
        super().__init__()
        self.folder = folder

    def start(self, name, command, *, stop=signal.SIGKILL, **options) -> subprocess.Popen:
        process = spawn(command, self.log(name), stop, **options)
        self.callback(end, process, stop)
        return process

    def log(self, name) -> Path:
        return self.folder / f"{name}.out"


def log_ends(paths, count=20) -> str:
    """Return the last lines of some logs, for the report of a failed test."""
    ends = {path: path.read_text(errors="replace").splitlines()[-count:] for path in sorted(paths)}
    return "\n".join(f"--- {path}\n" + "\n".join(lines) for path, lines in ends.items() if lines)
