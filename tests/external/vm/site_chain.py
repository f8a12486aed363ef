"""A firewall chain on the branch's gateway."""

import contextlib

from tests.device.chains.agent.foreign_bed import OPEN
from tests.external.vm.branch import GATEWAY, OTHER_PORT, Branch
from tests.external.vm.kernels import install_kernels

FIREWALL = {"default": "allow", "rules": [{"action": "deny", "proto": "tcp", "dst_port": [OTHER_PORT]}]}
# It passes everything. The kernel steers packets through it.
NFTABLES = {"ruleset": OPEN}


@contextlib.contextmanager
def site_chain(branch: Branch):
    """Deny ``OTHER_PORT`` on all networks. The agent installs numba if it is missing."""
    admin = branch.admin
    install_kernels(branch, "apps.chains.agent.fast.warming")
    branch.gateway.skip_byte_compiling()
    point = {"mode": "routed", "lan_interface": "lan0", "covers_all_networks": "on"}
    admin.attach(site="lyon", name=GATEWAY, **point)
    with contextlib.ExitStack() as undo:
        undo.callback(admin.detach, admin.device_id(GATEWAY))
        admin.wait_applied(GATEWAY)
        # Beside the server's first measurement, an emulated forwarder misses its deadline.
        branch.gateway.run("while pgrep -f 'chains.agent.server.self_tes[t]'; do sleep 15; done")
        admin.deploy("site", GATEWAY, {"firewall": FIREWALL, "nftables": NFTABLES})
        undo.callback(admin.browser.request, "DELETE", "/api/v1/chains/chains/site/", etag="*")
        undo.callback(admin.run_job, "chains/chains/site/remove")
        yield
