"""No process of a chain is real-time, even if the agent is, and only the packet path has precedence."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from nfvportal.linux.realtime import PRECEDENCE
from tests.chains.agent.attachment.box import running_box, specs_of
from tests.chains.agent.test_plane_in_lab import ONE, chain_of
from tests.nfvportal.agent.in_namespace import in_namespace
from tests.support.rack import loops_ensure
from tests.support.waiting import wait_until

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="priorities need root")
AS_ON_A_GATEWAY = ("chrt", "--rr", "1")
HAS_A_PROCESS = ("limit", "rate_limiter", {"rate_bps": 10**12, "burst_bytes": 1 << 30})


@in_namespace
def test_only_the_packet_path_has_precedence(tmp_path: Path) -> None:
    loops_ensure()
    os.setpriority(os.PRIO_PROCESS, 0, 0)
    with running_box(tmp_path, is_router=False) as box:
        server, classifier = specs_of(chain_of(HAS_A_PROCESS), ONE)
        box.want(server, "chains.server")
        box.want({**classifier, "mode": "transparent"})
        box.start(under=AS_ON_A_GATEWAY)
        box.wait_passes()
        found = box.priorities()
        assert {name: each for name, each in found.items() if "forwarder" in name} == {
            "apps.chains.agent.forwarder": {(os.SCHED_OTHER, PRECEDENCE)},
            "fork of apps.chains.agent.forwarder": {(os.SCHED_OTHER, PRECEDENCE)},
        }
        assert (os.SCHED_RR, 0) in found["nfvportal.agent"]

        box.want({**server, "has_trials": True}, "chains.server")
        trial = wait_until(lambda: box.priorities().get("apps.chains.agent.trial"), "the self-test runs")
        assert trial == {(os.SCHED_OTHER, 0)}


def test_a_command_inherits_neither_policy_nor_niceness() -> None:
    report = "import os; print(os.sched_getscheduler(0), os.getpriority(os.PRIO_PROCESS, 0))"
    script = (
        "import os, subprocess, sys; from apps.chains.agent.priority import at_normal_priority; "
        f"os.setpriority(os.PRIO_PROCESS, 0, -10); subprocess.run(at_normal_priority(sys.executable, '-c', {report!r}))"
    )
    said = subprocess.check_output([*AS_ON_A_GATEWAY, sys.executable, "-c", script], text=True)
    assert said.split() == [str(os.SCHED_OTHER), "0"]
