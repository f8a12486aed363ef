"""The process of a deployed member."""

import os
from concurrent.futures import ThreadPoolExecutor

import pytest

from apps.cluster.agent.server.process import ServerProcess
from nfvportal.linux.realtime import use_realtime
from tests.support.waiting import wait_until


@pytest.mark.skipif(os.geteuid() != 0, reason="priorities need root")
def test_a_cluster_member_on_a_gateway_is_not_real_time(tmp_path):
    server = ServerProcess(tmp_path)
    with ThreadPoolExecutor(initializer=use_realtime) as thread:
        thread.submit(server.start, ["/bin/sh", "-c", "/usr/bin/chrt -p $$"], {}).result()
    wait_until(lambda: not server.pid(), "it ends")
    assert "SCHED_OTHER" in (tmp_path / "server.log").read_text()
