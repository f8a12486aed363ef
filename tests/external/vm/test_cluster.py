"""Debian's etcd on the gateway, in one cluster with two members that run natively."""

import contextlib
import json

from nfvportal.datapath.linux.confinement.credentials import USERS
from nfvportal.sdk import Store
from tests.external.vm.branch import GATEWAY, Branch
from tests.external.vm.waiting import wait_for
from tests.support.store_bed import succeeds

NEIGHBOURS = {"store-1": "10.11.1.21", "store-2": "10.11.1.22"}
LOG_IN = (
    "cd /opt/nfvportal-agent/state/cluster.server/shared-*; "
    "curl -s --cacert ca.crt --cert server.crt --key server.key https://10.11.1.1:2379/v3/auth/authenticate"
)


def test_a_cluster_keeps_its_quorum_with_the_gateways_member(branch: Branch, tmp_path):
    admin, network = branch.admin, branch.network
    branch.gateway.install("etcd-server")
    branch.gateway.run("systemctl disable --now etcd")
    with contextlib.ExitStack() as stack:
        spaces = []
        for name, address in NEIGHBOURS.items():
            spaces.append(stack.enter_context(network.neighbour(name, {"eth0": (f"{address}/24", "lan")})))
            spaces[-1].run("ip route add default via 10.11.1.1")
            admin.call("inventory/devices", name=name, site="lyon", kind="server", roles=[])
            stack.callback(admin.delete_device, name)
            admin.enrol_natively(spaces[-1], admin.enrolment_command(name), network.folder / name)
        stack.enter_context(branch.roles_restored())
        members = [
            {"device": name, "address": address}
            for name, address in {GATEWAY: "10.11.1.1", **NEIGHBOURS}.items()
        ]
        made = admin.call("cluster/deployments", name="shared", members=members, is_protected=False)
        path = f"cluster/deployments/{made['id']}"
        stack.callback(admin.delete, path)
        client = admin.call("cluster/clients", cluster="shared", name="scenario")
        wait_for(
            lambda: admin.browser.get_json(f"/api/v1/{path}/status/")["is_ready"], "the cluster is ready"
        )
        admin.wait_applied(GATEWAY)
        assert branch.gateway.run("ps -C etcd -o cls=,ni=").split() == ["TS", "0"]
        assert int(branch.gateway.run("ps -C etcd -o uid:12=")) in USERS
        limit = branch.gateway.run("cat /sys/fs/cgroup/$(cut -d: -f3 /proc/$(pidof etcd)/cgroup)/memory.max")
        assert int(limit) >> 30 == 8

        connection = tmp_path / "connection.json"
        connection.write_text(json.dumps(admin.call(f"cluster/clients/{client['id']}/connection")))
        # On Debian 12 the gateway runs etcd 3.4, which loses the passwords that newer members replicate.
        for user in ("root", json.loads(connection.read_text())["user"]):
            said = branch.gateway.run(f"{LOG_IN} -d '{json.dumps({'name': user, 'password': ''})}'")
            assert "authentication failed" in said

        spaces[0].run("ip link set eth0 down")
        with network.host.entered(), Store(connection) as store:
            wait_for(lambda: succeeds(store.put, "key", "value"), "a write with one native member less")
