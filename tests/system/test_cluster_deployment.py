"""Deployment through a whole portal with connected agents, and recovery after that portal has stopped."""

import json
import os
import signal
import subprocess
import sys

import pytest

from apps.cluster.agent.server.process import ServerProcess
from nfvportal.server.tether import tether
from tests.bed.portal import whole_portal
from tests.device.cluster.etcd_requests import expect
from tests.support.confined import assert_confined
from tests.support.consensus import NAMES, servers_kill
from tests.support.waiting import wait_until

TOKENS = """
import json
from nfvportal.portal.inventory.services import device_token_rotate
from tests.support.consensus import NAMES, device_make
tokens = {}
for name in NAMES:
    tokens[name] = device_token_rotate(device=device_make(name, f"127.8.8.{name[1:]}"), actor=None)
print(json.dumps(tokens))
"""


@pytest.fixture
def start_agent(tmp_path):
    agents = []

    def start(name, token, url):
        (tmp_path / f"{name}.token").write_text(token)
        command = [
            sys.executable, "-m", "nfvportal.agent", "--device", name, "--portal", url.replace("http", "ws"),
            "--token-file", tmp_path / f"{name}.token", "--state-dir", tmp_path / name,
        ]  # fmt: skip
        agents.append(subprocess.Popen(command, preexec_fn=tether(signal.SIGKILL)))

    yield start
    for agent in agents:
        agent.terminate()
        agent.wait()
    servers_kill(tmp_path)


def test_one_request_deploys_each_backend(start_agent, tmp_path):
    def deploy(backend):
        members = [{"device": name} for name in NAMES]
        row = portal.operator.post(
            "cluster/deployments/", {"name": backend, "backend": backend, "members": members}
        )
        client = portal.operator.post("cluster/clients/", {"cluster": backend, "name": "script"})
        wait_until(
            lambda: portal.operator.get(f"cluster/deployments/{row['id']}/status/")["is_ready"],
            "ready",
            every_s=0.5,
        )
        wait_until(
            lambda: portal.operator.get(f"cluster/clusters/{row['cluster']}/state/")["state"] == "up",
            "up",
            every_s=0.5,
        )
        return portal.operator.call(f"cluster/clients/{client['id']}/connection/")

    with whole_portal("--no-lab", "--no-demo") as portal:
        url, tokens = (
            portal.url.rstrip("/"),
            json.loads(portal.manage("shell", "-c", TOKENS).splitlines()[-1]),
        )
        for name in NAMES:
            start_agent(name, tokens[name], url)
        deploy("raft")
        file = deploy("etcd")
    expect("^ok$", file, "127.8.8.1", "put", key="a", value="kept")
    pids = [ServerProcess(folder).pid() for folder in tmp_path.glob("*/cluster.server/etcd-*")]
    assert [pid > 0 for pid in pids] == [True] * 3
    for pid in pids:
        assert_confined(pid, "net_bind_service")
        os.kill(pid, signal.SIGKILL)
    expect("kept", file, "127.8.8.2", "range", key="a")
