"""``manage.py`` as often as tests like: one process loads Django, which takes seconds, and forks for each command."""

import atexit
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import Final

from nfvportal.server.tether import tether
from tests import CHECKOUT

LOADED: Final = """
import json, os, signal, sys
import django
from django.core.management import execute_from_command_line
django.setup()
for line in sys.stdin:
    arguments, paths, timeout_s = json.loads(line)
    child = os.fork()
    if child == 0:
        for number, path in enumerate(paths):
            os.dup2(os.open(path, os.O_RDWR), number)
        signal.setitimer(signal.ITIMER_REAL, timeout_s)
        execute_from_command_line(["manage.py", *arguments])
        sys.exit()
    print(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]), flush=True)
"""


class Commands:
    """Commands in one environment. What they need of it is read when the first one runs."""

    def __init__(self, environment: Mapping[str, str]) -> None:
        self._environment = {**environment, "DJANGO_SETTINGS_MODULE": "nfvportal.settings"}
        self._process: subprocess.Popen[str] | None = None

    def run(self, *arguments: str, timeout_s: float = 120) -> subprocess.CompletedProcess[str]:
        """Run a command to its end, or to that of its time; return its exit code and what it said."""
        if self._process is None:
            self._process = subprocess.Popen(
                [sys.executable, "-c", LOADED],
                cwd=CHECKOUT, env=self._environment, text=True, preexec_fn=tether(signal.SIGKILL),
                stdin=subprocess.PIPE, stdout=subprocess.PIPE,
            )  # fmt: skip
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        with tempfile.TemporaryDirectory(prefix="nfvcommand-") as folder:
            out, err = Path(folder) / "out", Path(folder) / "err"
            out.touch()
            err.touch()
            paths = [os.devnull, os.fspath(out), os.fspath(err)]
            self._process.stdin.write(json.dumps([arguments, paths, timeout_s]) + "\n")
            self._process.stdin.flush()
            code = int(self._process.stdout.readline())
            return subprocess.CompletedProcess(arguments, code, out.read_text(), err.read_text())

    def end(self) -> None:
        """End the process, if there is one; the next command reads the environment again."""
        if self._process is not None:
            with self._process:
                self._process.kill()
            self._process = None


@cache
def without_portal() -> Commands:
    """Return commands that find no portal and no database."""
    nowhere = tempfile.mkdtemp(prefix="nfvnowhere-")
    atexit.register(shutil.rmtree, nowhere, ignore_errors=True)
    kept = {name: value for name, value in os.environ.items() if not name.endswith("_URL")}
    return Commands(kept | {"NFV_STATE_DIR": nowhere, "NFV_RUN_DIR": nowhere})
