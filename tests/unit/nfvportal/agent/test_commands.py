"""The one command runner: output, and an error that names the cause."""

import re
from concurrent.futures import ThreadPoolExecutor

import pytest

from nfvportal.datapath.linux import commands, daemons, detached
from nfvportal.datapath.linux.commands import (
    CommandError,
    CommandTimeoutError,
    ProgramMissingError,
    run_command,
)
from nfvportal.datapath.linux.realtime import use_realtime


def test_arguments_and_input_reach_the_program_unchanged():
    assert run_command(["sh", "-c", 'cat; printf "%s\\377" "$0"', "$HOME; *"], "in ") == "in $HOME; *\ufffd"


@pytest.mark.parametrize(
    ("script", "reason"),
    [("echo a; echo b >&2; exit 1", "b"), ("echo a; exit 1", "a"), ("exit 3", "exit code 3")],
)
def test_a_failure_names_command_and_reason(script, reason):
    with pytest.raises(CommandError) as caught:
        run_command(["sh", "-c", script])
    assert (caught.value.reason, str(caught.value)) == (reason, f"sh -c {script}: {reason}")


def test_a_program_that_does_not_finish_is_killed():
    with pytest.raises(CommandTimeoutError, match=r"sleep 600: timed out after 0\.05 s"):
        run_command(["sleep", "600"], timeout_s=0.05)


def test_system_directories_are_searched_after_the_path(monkeypatch, tmp_path):
    program = tmp_path / "only-in-sbin"
    program.write_text("#!/bin/sh\necho found\n")
    program.chmod(0o755)
    with pytest.raises(ProgramMissingError, match="only-in-sbin is not installed"):
        run_command([program.name])
    monkeypatch.setattr(commands, "SYSTEM_DIRECTORIES", (str(tmp_path),))
    assert run_command([program.name]) == "found\n"


def test_only_urgent_daemons_get_the_real_time_priority_of_their_caller(tmp_path, monkeypatch):
    monkeypatch.setattr(detached, "SYSTEMD", tmp_path / "absent")

    def policies():
        if not use_realtime():
            pytest.skip("real-time scheduling is not permitted")
        for is_urgent in (False, True):
            daemons.start_outside("test", "sh", "-c", f"chrt -p $$ >>{tmp_path}/out", is_urgent=is_urgent)
        return run_command(["sh", "-c", "chrt -p $$"]) + (tmp_path / "out").read_text()

    with ThreadPoolExecutor(1) as thread:
        assert re.findall(r"SCHED_\w+", thread.submit(policies).result()) == ["SCHED_OTHER"] * 2 + [
            "SCHED_RR"
        ]
