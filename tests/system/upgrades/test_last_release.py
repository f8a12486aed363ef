"""The settings and a gateway's files of 0.12.0 open whole."""

import json
import os
import subprocess

import pytest

from tests.system.upgrades.installation import recording_unpack
from tests.system.upgrades.offline_gateway import NAME, offline_gateway

pytestmark = pytest.mark.parametrize("release", ["9164936d"])


def test_the_stored_settings_apply(release, upgrade):
    script = "from nfvportal import settings; print(settings.HOST_HISTORY_DAYS)"
    assert upgrade(release).run("-c", script).strip() == "3"


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_an_updated_agent_runs_the_site_from_the_old_files_without_the_portal(release, tmp_path):
    recording_unpack(release, tmp_path)
    with offline_gateway(tmp_path / "state/agents" / NAME) as pid:
        command = ["nsenter", f"--net=/proc/{pid}/ns/net", "ip", "-json", "address", "show", "lan1"]
        (interface,) = json.loads(subprocess.check_output(command))
        assert "10.102.20.1" in [each["local"] for each in interface["addr_info"]]
