"""The control groups of confined processes, on this machine's memory controller."""

import subprocess
import sys
from pathlib import Path

import pytest

from nfvportal.datapath.linux.commands import run_command
from nfvportal.datapath.linux.confinement import Confinement, cgroup, confinement_gaps
from tests.support.waiting import wait_until

# Each child stays below the limit of a single process. It prints how many of them got their memory and survived.
MANY = """
import os, signal
children, (reader, writer) = [], os.pipe()
for _ in range(8):
    if (child := os.fork()) == 0:
        held = b"x" * (30 << 20)
        os.close(writer)
        signal.pause()
    children.append(child)
os.close(writer)
os.read(reader, 1)
for child in children:
    os.kill(child, signal.SIGTERM)
print(sum(os.waitpid(child, 0)[1] == signal.SIGTERM for child in children))
"""
LEAVES_A_CHILD = """
import os, signal, sys
if os.fork() == 0:
    os.setsid()
    print(os.getpid(), flush=True)
    signal.alarm(600)
    signal.pause()
sys.stdin.read()
"""


@pytest.fixture(autouse=True)
def _needs_control_groups():
    if gaps := [gap for gap in confinement_gaps() if "control group" in gap]:
        pytest.skip(f"a confined process {gaps[0]}")


def confined(script):
    return Confinement("test", 64).command(sys.executable, "-S", "-c", script)


def test_a_process_and_its_children_share_one_limit():
    assert int(run_command(confined(MANY), timeout_s=300)) <= 3


def test_the_next_start_ends_what_a_dead_process_left_behind():
    with subprocess.Popen(confined(LEAVES_A_CHILD), stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        child = int(process.stdout.readline())
        (group,) = cgroup._parent().glob(f"{cgroup.PREFIX}*-{process.pid}")
        run_command(confined(""))
        assert group.name in Path(f"/proc/{child}/cgroup").read_text()
        process.stdin.close()
        assert process.wait() == 0
        wait_until(lambda: run_command(confined("")) or not group.exists(), "the group is removed")
        assert process.stdout.read() == b""
