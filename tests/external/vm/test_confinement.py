"""A prying NF and a prying program in the gateway's chain, under the agent's real service."""

import contextlib
import json
from pathlib import Path

from tests.external.vm.branch import GATEWAY, Branch, seen_as
from tests.external.vm.kernels import install_kernels
from tests.external.vm.network import HOST, HQ_HOST
from tests.external.vm.releases import also_on_arm
from tests.external.vm.waiting import wait_for, wait_for_value
from tests.support import prying_nfs
from tests.support.confined import prying_manifest

AGENT, NFT = "/opt/nfvportal-agent", "/usr/sbin/nft"
MANIFEST = "/etc/nfvportal/programs/prying.yaml"
SERVICE_STATE = "systemctl show -p MainPID,NRestarts nfvportal-agent"


def install_prying(branch: Branch, undo: contextlib.ExitStack) -> None:
    gateway = branch.gateway
    packages = gateway.run(f"echo {AGENT}/venv/lib/*/site-packages").strip()
    undo.callback(gateway.run, f"rm -r {MANIFEST} {packages}/prying* {AGENT}/open {AGENT}/list")
    gateway.run(f"test -s {AGENT}/token; mkdir -m 777 {AGENT}/open; touch {AGENT}/list")
    gateway.write(f"{packages}/prying_nfs.py", Path(prying_nfs.__file__).read_text())
    gateway.write("/tmp/info/METADATA", "Metadata-Version: 2.1\nName: prying\nVersion: 1.0\n")
    gateway.write("/tmp/info/entry_points.txt", "[nfvportal.nfs]\ndeclared = prying_nfs:Declared\n")
    gateway.run(f"mv /tmp/info {packages}/prying-1.0.dist-info")
    needs = {"memory_mb": 64, "reads": ["/opt"]}
    gateway.write(MANIFEST, prying_manifest("/usr/bin/python3", AGENT, NFT, needs=needs))


@also_on_arm
def test_every_attempt_fails_and_traffic_continues(branch: Branch):
    def statuses() -> list[str]:
        servers = admin.browser.get_json("/api/v1/chains/installed-types/")["servers"]
        types = (one for server in servers for one in server["types"])
        return [one["error"] or one["confinement"] for one in types if one["name"] in ("declared", "prying")]

    def reports() -> list[dict]:
        seen_as(host, HQ_HOST)
        return admin.browser.rows("/api/v1/events/?type=chains.nf_event")

    admin, gateway, host = branch.admin, branch.gateway, branch.network.host
    install_kernels(branch, "apps.chains.agent.fast.warming")
    branch.install_numba()
    with contextlib.ExitStack() as undo:
        install_prying(branch, undo)
        fields = {"site": "lyon", "name": GATEWAY, "mode": "routed", "lan_interface": "lan0"}
        admin.attach(**fields)
        device = admin.row("inventory/devices", GATEWAY)["id"]
        undo.callback(admin.detach, device)
        admin.wait_applied(GATEWAY)
        wait_for_value(statuses, ["confined"] * 2, "both types are confined")
        service = gateway.run(SERVICE_STATE)

        admin.deploy("pried", GATEWAY, {"declared": {"folder": AGENT, "nft": NFT}, "prying": {}})
        undo.callback(admin.run_job, "chains/chains/pried/remove")
        assert wait_for(reports, "the NF reports")[0]["data"]["details"] == {"succeeded": []}
        assert json.loads(gateway.run("cat /tmp/nfv-program-*/succeeded")) == []
        assert gateway.run(f"ls {AGENT}/open; nft list tables | grep pried || true") == ""
        assert gateway.run("dmesg").count("Memory cgroup out of memory") >= 2
        assert gateway.run(SERVICE_STATE) == service
        wait_for_value(lambda: seen_as(host, HQ_HOST), HOST, "traffic passes the chain")

        # systemd must be able to start the service again in its divided control group. A stop ends the NFs,
        # which a restart would keep running.
        gateway.run("""
            systemctl daemon-reload
            systemctl stop nfvportal-agent
            systemctl start nfvportal-agent
        """)
        wait_for(lambda: len(reports()) > 1, "the NF reports again")
        assert [report["data"]["details"] for report in reports()] == [{"succeeded": []}] * 2
