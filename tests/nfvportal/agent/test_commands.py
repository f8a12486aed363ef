"""The one command runner: output, and an error that names the cause."""

import pytest

from nfvportal.linux import commands
from nfvportal.linux.commands import CommandError, CommandTimeoutError, ProgramMissingError, run_command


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
