"""The script with which keepalived checks the agent."""

import os
import subprocess

from apps.wan.formats.gateway_spec import GatewaySettings, StandbySpec
from apps.wan.standby.agent.watchdog import Watchdog
from nfvportal.agent.standby import start_marker


def test_a_slow_start_passes_for_a_limited_time_and_a_hung_agent_does_not(tmp_path):
    def passes():
        return subprocess.run(["sh", watchdog.folder / "check.sh"], check=False).returncode == 0

    (tmp_path / "role").mkdir()
    watchdog = Watchdog(tmp_path / "role")
    watchdog.prepare(GatewaySettings(standby=StandbySpec(200, (("lan0", "10.1.1.1/24"),), True, "", "")), [])
    try:
        assert [passes(), passes()] == [True, False]
        start_marker(tmp_path).write_text(str(os.getpid()))
        assert [passes() for _ in range(61)] == [True] * 60 + [False]
        watchdog.feed(0, is_active=False)
        assert [passes(), passes()] == [True, False]
    finally:
        watchdog.remove()
