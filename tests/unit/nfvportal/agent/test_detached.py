"""The next agent adopts a process by its file, and no other process with that ID."""

import signal
import sys

from nfvportal.datapath.linux.detached import DetachedProcess
from tests.support.waiting import PATIENCE_S, wait_until


def test_a_process_is_adopted_and_ended(tmp_path):
    started, pid_file = DetachedProcess.start("test", ["sleep", "600.5"]), tmp_path / "pid"
    try:
        assert DetachedProcess.find(pid_file, b"600.5") is None
        pid_file.write_text(f"{started.pid}\n")
        adopted = wait_until(lambda: DetachedProcess.find(pid_file, b"600.5"), "it runs")
        assert DetachedProcess.find(pid_file, b"another program") is None
        assert not adopted.has_ended()
        adopted.send_signal(signal.SIGTERM)
        assert adopted.has_ended(PATIENCE_S)
        assert DetachedProcess.find(pid_file, b"600.5") is None
    finally:
        started.send_signal(signal.SIGKILL)
        started.has_ended(PATIENCE_S)


async def test_the_exit_status_of_a_child_is_kept():
    process = DetachedProcess.start("test", [sys.executable, "-c", "raise SystemExit(3)"])
    assert await process.ends_within(PATIENCE_S)
    assert process.exit_status() == 3
