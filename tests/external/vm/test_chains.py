"""A chain on the gateway."""

import pytest

from tests.external.vm.branch import GATEWAY, OTHER_PORT, Branch, new_branch, seen_as
from tests.external.vm.images import X86_64
from tests.external.vm.machine import Machine
from tests.external.vm.network import HOST, HQ_HOST
from tests.external.vm.releases import also_on_arm
from tests.external.vm.site_chain import site_chain
from tests.external.vm.traffic import Download, download
from tests.external.vm.waiting import wait_for, wait_for_value

MAIN_PID = "systemctl show -P MainPID nfvportal-agent"


def check_survives(branch: Branch, moving: Download, command: str):
    """The next agent adopts the same processes, and the download goes on."""

    def is_adopted() -> bool:
        moving.read()
        pid = gateway.run(MAIN_PID).strip()
        log = gateway.run(f"journalctl -q _PID={pid}") if pid != agent else ""
        return all(f"role chains.{role} applied" in log for role in ("classifier", "server"))

    def forwarders() -> str:
        """Each new agent also measures the server, with forwarders in other folders."""
        return gateway.run(
            'for role in classifier server; do pgrep -of "agent.forwarde[r] .*/state/chains.$role"; done'
        )

    gateway = branch.gateway
    agent, before = gateway.run(MAIN_PID).strip(), forwarders()
    gateway.run(command)
    assert seen_as(branch.network.host, HQ_HOST, OTHER_PORT) == ""
    wait_for(is_adopted, f"the agent is back after {command}")
    assert forwarders() == before, gateway.run("journalctl -n 80")
    moving.read(12_000_000)  # more than the sockets' buffers hold
    branch.admin.wait_applied(GATEWAY)


@also_on_arm
def test_a_chain_filters_offloads_a_flow_and_outlives_its_agent(branch: Branch):
    def offloaded_packets() -> int:
        moving.read(1_000_000)
        newest = admin.browser.get_json("/api/v1/chains/chains/site/latency/")["newest"]
        is_steered = newest and newest["counters"]["kernel_stages"]
        return newest["counters"]["replies"]["offloaded"] if is_steered else 0

    admin, host = branch.admin, branch.network.host
    with site_chain(branch):
        wait_for_value(lambda: seen_as(host, HQ_HOST), HOST, "the open port answers")
        with download(branch.network) as moving:
            wait_for(lambda: offloaded_packets() > 200, "the kernel forwards the download")
            if branch.gateway.image.release.architecture == X86_64:  # nothing in it depends on the CPU
                check_survives(branch, moving, "systemctl restart nfvportal-agent")
                check_survives(branch, moving, f"kill -9 $({MAIN_PID})")
        assert seen_as(host, HQ_HOST, OTHER_PORT) == ""
    wait_for_value(
        lambda: seen_as(host, HQ_HOST, OTHER_PORT), HOST, "the denied port answers without the chain"
    )


@pytest.fixture
def branch_with_numba(image):
    with new_branch(image, has_numba=True) as made:
        made.enrol()
        yield made


def test_a_chain_filters_inbound_traffic_beside_qos(branch_with_numba: Branch):
    branch = branch_with_numba
    client = branch.network.hqhost
    wait_for_value(lambda: seen_as(client, HOST, OTHER_PORT), HQ_HOST, "it answers without the chain")
    with site_chain(branch), branch.changed(traffic_classes=["voice", "bulk"], internet_access="local"):
        assert branch.gateway.run("ip -br link show type ifb").strip(), "downloads pass an IFB device"
        wait_for_value(lambda: seen_as(client, HOST), HQ_HOST, "the open port answers")
        assert seen_as(client, HOST, OTHER_PORT) == ""


def test_the_kernel_diverts_shaped_downloads(machine: Machine):
    machine.pytest("tests/device/chains/agent/attachment/test_shaped_diversion.py")
