"""A chain on the gateway."""

import contextlib

from tests.external.vm.branch import GATEWAY, OTHER_PORT, Branch, seen_as
from tests.external.vm.kernels import install_kernels
from tests.external.vm.network import HOST, HQ_HOST
from tests.external.vm.traffic import download
from tests.external.vm.waiting import wait_for, wait_for_value
from tests.system.boxes.test_chains import deploy, submit

FIREWALL = {"default": "allow", "rules": [{"action": "deny", "proto": "tcp", "dst_port": [OTHER_PORT]}]}


@contextlib.contextmanager
def site_chain(branch: Branch):
    """Deny ``OTHER_PORT`` on all networks. The agent installs numba if it is missing."""
    admin = branch.admin
    install_kernels(branch, "apps.chains.agent.fast.warming")
    branch.gateway.skip_byte_compiling()
    point = {"mode": "routed", "lan_interface": "lan0", "covers_all_networks": "on"}
    submit(admin, "/chains/classifiers/add/", site="lyon", name=GATEWAY, **point)
    with contextlib.ExitStack() as undo:
        undo.callback(
            submit, admin, f"/chains/classifiers/{admin.row('inventory/devices', GATEWAY)['id']}/remove/"
        )
        admin.wait_applied(GATEWAY)
        # Beside the server's first measurement, an emulated forwarder misses its deadline.
        branch.gateway.run("while pgrep -f 'chains.agent.server.self_tes[t]'; do sleep 15; done")
        deploy(admin, "site", GATEWAY, {"firewall": FIREWALL})
        undo.callback(admin.browser.request, "DELETE", "/api/v1/chains/chains/site/", etag="*")
        undo.callback(admin.run_job, "chains/chains/site/remove")
        yield


def test_a_chain_filters_and_offloads_a_flow(branch: Branch):
    def offloaded_packets() -> int:
        moving.read(1_000_000)
        newest = admin.browser.get_json("/api/v1/chains/chains/site/latency/")["newest"]
        return newest["counters"]["replies"]["offloaded"] if newest else 0

    admin, host = branch.admin, branch.network.host
    with site_chain(branch):
        wait_for_value(lambda: seen_as(host, HQ_HOST), HOST, "the open port answers")
        with download(branch.network) as moving:
            wait_for(lambda: offloaded_packets() > 200, "the kernel forwards the download")
        assert seen_as(host, HQ_HOST, OTHER_PORT) == ""
    wait_for_value(
        lambda: seen_as(host, HQ_HOST, OTHER_PORT), HOST, "the denied port answers without the chain"
    )
