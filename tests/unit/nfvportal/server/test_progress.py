"""Progress of the database preparation reaches the terminal while it runs, and nothing cuts it short."""

import io
import os
import sys
from pathlib import Path

import pytest
from django.core.management.base import CommandError

from nfvportal.server.children import ProcessSpec
from nfvportal.server.management.commands.install import Command
from nfvportal.server.supervisor import Supervisor

# Ends only after its progress line was seen: the test creates the file when it sees the line.
TASK = """
import pathlib, sys, time
print("migration 1/1", flush=True)
for _ in range(12000):
    if pathlib.Path(sys.argv[1]).exists():
        sys.stdout.write("result")
        break
    time.sleep(0.01)
"""


def test_up_shows_progress_and_processes_that_wait_for_the_task_do_not_time_out(tmp_path: Path) -> None:
    seen, lines = tmp_path / "seen", []

    def say(line: str) -> None:
        lines.append(line)
        seen.touch()

    with (tmp_path / "lock").open("w") as lock, Supervisor(tmp_path, lock.fileno(), say) as supervisor:
        task = supervisor.begin_task("prepare", [sys.executable, "-c", TASK, str(seen)], os.environ, tmp_path)
        web = ProcessSpec("web", ("sleep", "600"), os.environ, lambda _: task.poll() == 0, ready_within_s=0)
        child = supervisor.start(web)
        assert supervisor.finish_task("prepare", task) == b"result"
        supervisor.wait_ready([child])
    assert lines[0] == "migration 1/1"


def test_install_shows_progress_and_the_cause_of_a_failure(tmp_path: Path) -> None:
    seen = tmp_path / "seen"

    class Terminal(io.StringIO):
        def flush(self) -> None:
            seen.touch()

    terminal = Terminal()
    command = Command(stdout=terminal)
    assert command._run_with_progress(sys.executable, "-c", TASK, str(seen)) == "result"
    assert terminal.getvalue() == "migration 1/1\n"
    with pytest.raises(CommandError, match="ZeroDivisionError"):
        command._run_with_progress(sys.executable, "-c", "1 / 0")
