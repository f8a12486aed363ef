"""A sensor and block rules on the gateway."""

import socket

import pytest

from tests.external.vm.branch import GATEWAY, Branch, seen_as
from tests.external.vm.kernels import install_kernels
from tests.external.vm.network import HOST, HQ_HOST
from tests.external.vm.releases import also_on_arm
from tests.external.vm.traffic import download
from tests.external.vm.waiting import PATIENCE_S, wait_for, wait_for_value

SECOND_ADDRESS = "10.11.2.10"


@pytest.fixture
def watched(branch: Branch):
    """The branch with a sensor, and hosts that open a second subflow."""
    network = branch.network
    network.host.run(
        f"ip address add {SECOND_ADDRESS}/24 dev eth0; ip mptcp endpoint add {SECOND_ADDRESS} subflow"
    )
    for host in (network.host, network.hqhost):
        host.run("ip mptcp limits set subflows 2")
    install_kernels(branch, "apps.mptcp.engine.warming")
    install_kernels(branch, "apps.chains.agent.fast.warming")  # of the role that installs numba
    branch.install_numba()
    with branch.roles_restored():
        fields = {"interface": "lan0", "sampling_ratio": "1", "is_enforcer": "on"}
        branch.admin.fill("/mptcp/sensors/add/", name=GATEWAY, site="lyon", **fields)
        branch.admin.wait_applied(GATEWAY)
        yield branch
    network.host.run(f"ip mptcp endpoint flush; ip address delete {SECOND_ADDRESS}/24 dev eth0")


@also_on_arm
def test_a_sensor_finds_both_subflows_and_a_rule_blocks_them(watched: Branch):
    def connections() -> list[dict]:
        moving.read(20_000)
        return admin.browser.rows("/api/v1/mptcp/connections/?min_subflows=2")

    def stalls() -> bool:
        try:
            moving.read(10**6)
        except TimeoutError:
            return True
        return False

    admin = watched.admin
    with download(watched.network, socket.IPPROTO_MPTCP) as moving:
        found = wait_for(connections, "the portal shows the connection")[0]
        subflows = admin.browser.get_json(f"/api/v1/mptcp/connections/{found['id']}/")["subflows"]
        assert {flow[end] for flow in subflows for end in "ab"} == {HOST, SECOND_ADDRESS, HQ_HOST}

        rule = admin.call("mptcp/block-rules", connection=found["id"], reason="scenario", force=True)
        port = str(moving.link.getsockname()[1])
        wait_for(lambda: port in watched.gateway.run("nft list ruleset"), "the rule is installed")
        moving.link.settimeout(10)
        wait_for(stalls, "the download stalls")
        wait_for_value(lambda: seen_as(watched.network.host, HQ_HOST), HOST, "other connections pass")
        assert stalls()

        admin.call(f"mptcp/block-rules/{rule['id']}/unblock", reason="enough")
        moving.link.settimeout(PATIENCE_S)
        moving.read()
