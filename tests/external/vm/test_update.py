"""A gateway that an earlier release has enrolled gets this checkout's agent, and later updates go unnoticed."""

import socket
from contextlib import ExitStack
from functools import partial

import pytest

from tests.bed.traffic import exchange, longest_gap_s, probing, repeating, session
from tests.external.vm.branch import GATEWAY, new_branch
from tests.external.vm.images import Image
from tests.external.vm.network import HOST, HQ_HOST, PORTAL_NAME
from tests.external.vm.vlans import Host
from tests.external.vm.waiting import wait_for
from tests.system.upgrades.old_agents import archive_build
from tests.unit.compatibility.history import release_extract

RELEASE = "645a898"
FOLDER = "/opt/nfvportal-agent"


def test_an_agent_of_645a898_is_updated(image: Image, tmp_path):
    release_extract(RELEASE, tmp_path, "nfvportal", "apps", "pyproject.toml", "manage.py")
    archive_build(tmp_path, tmp_path / "built")
    # That agent rejects a CA without key usage on Python 3.13.
    with new_branch(image, has_key_usage=True) as branch:
        gateway, admin = branch.gateway, branch.admin
        code = branch.command.split()[2].rpartition("/")[2]
        gateway.write(f"{FOLDER}/agent.zip", (tmp_path / "built/agent.zip").read_bytes())
        gateway.run(
            f"PYTHONPATH={FOLDER}/agent.zip python3 -m nfvportal.agent.join https://{PORTAL_NAME} {code} "
            f"--folder {FOLDER}"
        )
        branch.wait_working()

        admin.update_agent(GATEWAY)
        branch.wait_working()
        support = wait_for(
            lambda: admin.row("inventory/devices", GATEWAY)["capabilities"].get("kernel_support"),
            "the agent reports its kernel",
        )
        assert support["confinement"], "the update must not need a restart of the service"
        with branch.changed(has_tcp_proxy=True):
            check_unnoticed(branch)


def check_unnoticed(branch):
    """``-s`` shows the gaps, which on an emulated CPU include its pauses."""

    def wait_proxying():
        wait_for(lambda: "127.78." in gateway.run("ss -Htln"), "the proxy listens")
        branch.admin.wait_applied(GATEWAY)

    def proxied_session():
        """A proxy that misses its peer's answers in a pause of the CPU forwards connections for a while."""
        ends = sessions.enter_context(session(*hosts))
        return f"{HOST}:{ends[0].getsockname()[1]}" in gateway.run("ss -Htn state established") and ends

    gateway, hosts = branch.gateway, (Host(branch.network.host), Host(branch.network.hqhost), HQ_HOST)
    wait_proxying()
    with hosts[0].socket(socket.SOCK_STREAM) as client, pytest.raises(ConnectionRefusedError):
        client.connect((HQ_HOST, 9))
    with (
        ExitStack() as sessions,
        repeating(
            partial(exchange, *wait_for(proxied_session, "a connection is proxied"), 3000), 0.2
        ) as chunks_s,
        probing(*hosts, 8600, 0.2, is_echoed=True) as pings_s,
    ):
        # The added byte makes it another version.
        gateway.run(f"echo >>{FOLDER}/agent.zip; systemctl restart nfvportal-agent")
        wait_proxying()
        branch.admin.update_agent(GATEWAY)
        wait_proxying()
        print(f"longest gaps: transfer {longest_gap_s(chunks_s):.2f} s, ping {longest_gap_s(pings_s):.2f} s")
