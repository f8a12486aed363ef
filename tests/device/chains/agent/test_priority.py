"""Only the packet path of a chain has precedence, and it is real-time only beside ``wireguard-go``."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from nfvportal.datapath.linux.capabilities import kernel_capabilities
from nfvportal.datapath.linux.realtime import PRECEDENCE
from tests.bed.inline import ROLE, SERVER_ROLE, running_box
from tests.device.chains.agent.rack_chains import ONE, chain_of
from tests.device.in_namespace import in_namespace
from tests.support.chain_specs import specs_of
from tests.support.waiting import wait_until

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="priorities need root")
AS_ON_A_GATEWAY = ("chrt", "--rr", "1")
HAS_A_PROCESS = ("limit", "rate_limiter", {"rate_bps": 10**12, "burst_bytes": 1 << 30})


@pytest.mark.parametrize("is_gateway", [False, True])
@in_namespace
def test_only_the_packet_path_has_precedence(tmp_path: Path, is_gateway: bool) -> None:
    def packet_path() -> dict[str, set[tuple[int, int]]]:
        return {name: each for name, each in box.priorities().items() if "forwarder" in name}

    needs_wireguard_go = is_gateway and not kernel_capabilities().result()["wireguard"]
    priority = {(os.SCHED_RR if needs_wireguard_go else os.SCHED_OTHER, PRECEDENCE)}
    expected = {"apps.chains.agent.forwarder": priority, "fork of apps.chains.agent.forwarder": priority}
    os.setpriority(os.PRIO_PROCESS, 0, 0)
    with running_box(tmp_path, is_router=False) as box:
        server, classifier = specs_of(chain_of(HAS_A_PROCESS), ONE)
        box.agent.want(SERVER_ROLE, server)
        box.agent.want(ROLE, {**classifier, "mode": "transparent"})
        box.start(under=AS_ON_A_GATEWAY if is_gateway else ())
        box.wait_passes()
        wait_until(lambda: packet_path() == expected, "the packet path has its priority")
        assert ((os.SCHED_RR, 0) in box.priorities()["nfvportal.agent"]) == is_gateway

        box.agent.want(SERVER_ROLE, {**server, "has_trials": True})
        trial = wait_until(
            lambda: box.priorities().get("apps.chains.agent.server.self_test"), "the self-test runs"
        )
        assert trial == {(os.SCHED_OTHER, 0)}
        assert packet_path() == expected


def test_a_command_inherits_neither_policy_nor_niceness() -> None:
    report = "import os; print(os.sched_getscheduler(0), os.getpriority(os.PRIO_PROCESS, 0))"
    script = (
        "import os, subprocess, sys; from nfvportal.datapath.linux.commands import at_normal_priority; "
        f"os.setpriority(os.PRIO_PROCESS, 0, -10); subprocess.run(at_normal_priority(sys.executable, '-c', {report!r}))"
    )
    said = subprocess.check_output([*AS_ON_A_GATEWAY, sys.executable, "-c", script], text=True)
    assert said.split() == [str(os.SCHED_OTHER), "0"]
