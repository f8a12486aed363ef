"""The process of a deployed member."""

import os
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from apps.cluster.agent.server.process import ServerProcess
from nfvportal.datapath.linux.realtime import use_realtime
from tests.device.in_namespace import in_namespace
from tests.support.waiting import wait_until


@pytest.mark.skipif(os.geteuid() != 0, reason="priorities need root")
def test_a_cluster_member_on_a_gateway_is_not_real_time(tmp_path):
    server = ServerProcess(tmp_path)
    with ThreadPoolExecutor(initializer=use_realtime) as thread:
        thread.submit(server.start, ["/bin/sh", "-c", "/usr/bin/chrt -p $$"], {}).result()
    wait_until(lambda: not server.pid(), "it ends")
    assert "SCHED_OTHER" in (tmp_path / "server.log").read_text()


@in_namespace
def test_a_full_disk_is_named_as_the_cause_of_an_exit():
    with tempfile.TemporaryDirectory() as folder:
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=64k", "none", folder], check=True)
        server = ServerProcess(Path(folder))
        server.start(["/bin/sh", "-c", "sleep 0.2; /usr/bin/head -c 100000 /dev/zero"], {"PATH": os.defpath})
        reason = wait_until(server.exit_reason, "it exits")
        subprocess.run(["umount", folder], check=True)
    assert reason == f"the server exited, and the disk of {folder} is full (0 MB free)"
