"""Debian's etcd on the gateway, in one cluster with two members that run natively."""

import contextlib
import json
import shlex

from nfvportal.datapath.linux.confinement.credentials import USERS
from nfvportal.sdk import Store, StoreError
from tests.external.vm.branch import GATEWAY, Branch
from tests.external.vm.images import package_of
from tests.external.vm.waiting import wait_for
from tests.support.store_requests import succeeds

NEIGHBOURS = {"store-1": "10.11.1.21", "store-2": "10.11.1.22"}
LOG_IN = (
    "cd $(ls -d /opt/nfvportal-agent/state/cluster.server/shared-* | tail -1); "
    "curl -s --cacert ca.crt --cert server.crt --key server.key https://10.11.1.1:2379/v3/auth/authenticate"
)


class Deployed:
    """The cluster, and a client on the branch's host."""

    def __init__(self, branch: Branch, path: str) -> None:
        self.branch, self.admin, self.path = branch, branch.admin, path
        self._client = self.admin.call("cluster/clients", cluster="shared", name="scenario")["id"]

    def status(self) -> dict:
        return self.admin.get(f"{self.path}/status")

    def wait_ready(self, rotation: str = "") -> None:
        seen = []

        def is_ready() -> bool:
            status = self.status()
            now = (
                status["rotation"],
                [(one["name"], one["state"], one["detail"]) for one in status["members"]],
            )
            if [now] != seen[-1:]:
                seen.append(now)
                print(now)
            return status["is_ready"] and status["rotation"] == rotation

        wait_for(is_ready, "the cluster is ready")

    def request(self, action: str, **fields: str) -> None:
        """Repeat a request that is rejected: for a moment, an emulated agent's last report may be too old."""
        path, body = f"/api/v1/{self.path}/{action}/", json.dumps(fields).encode()

        def is_accepted() -> bool:
            status, _, response = self.admin.browser.request("POST", path, body, "application/json")
            assert status in (200, 400), response
            return status == 200

        wait_for(is_accepted, f"the portal accepts {action}")

    def connection(self) -> dict:
        return self.admin.call(f"cluster/clients/{self._client}/connection")

    @contextlib.contextmanager
    def store(self):
        """Yield a client of the gateway's member alone, once that accepts writes."""
        connection = self.connection() | {"endpoints": ["https://10.11.1.1:2379"]}
        with self.branch.network.host.entered(), Store(connection, timeout_s=60) as store:
            wait_for(lambda: succeeds(store.put, "ready", "yes"), "the gateway's member accepts a write")
            yield store

    def assert_refuses(self, user: str, password: str) -> None:
        body = shlex.quote(json.dumps({"name": user, "password": password}))
        assert "authentication failed" in self.branch.gateway.run(f"{LOG_IN} -d {body}")


def lock_token(store: Store) -> int:
    def token() -> int:
        with contextlib.suppress(StoreError), store.lock("lock", ttl_s=60) as lock:
            return lock.token
        return 0

    return wait_for(token, "the lock is taken")


def snapshot_take(cluster: Deployed) -> str:
    def names() -> set[str]:
        return {one["name"] for one in cluster.status()["snapshots"] if one["device"] == GATEWAY}

    scheduled = wait_for(names, "the gateway has taken a scheduled snapshot")
    with cluster.store() as store:
        store.put("app/kept", "yes")
    cluster.request("snapshot")
    return max(wait_for(lambda: names() - scheduled, "it has taken the requested one"))


def rotate(cluster: Deployed) -> None:
    old, pid = cluster.connection(), cluster.branch.gateway.run("pidof etcd")
    cluster.request("start-rotation")
    cluster.wait_ready("clients")
    cluster.request("finish-rotation")
    cluster.wait_ready()
    assert cluster.branch.gateway.run("pidof etcd") != pid
    assert cluster.connection()["ca_certificate"] != old["ca_certificate"]
    cluster.assert_refuses(old["user"], old["password"])
    with cluster.store() as store:
        assert store.get("app/kept").value == "yes"


def restore(cluster: Deployed, snapshot: str) -> None:
    """Found the cluster again with Debian's tools. On Debian 12, those cannot raise the revision."""
    with cluster.store() as store:
        store.put("app/later", "lost")
        token = lock_token(store)
    cluster.request("restore", device=GATEWAY, snapshot=snapshot, confirmation="shared")
    cluster.wait_ready()
    with cluster.store() as store:
        assert [*store.items("app/")] == ["app/kept"]
        assert lock_token(store) > token


def assert_is_confined(cluster: Deployed) -> None:
    gateway = cluster.branch.gateway
    assert gateway.run("ps -C etcd -o cls=,ni=").split() == ["TS", "0"]
    assert int(gateway.run("ps -C etcd -o uid:12=")) in USERS
    limit = gateway.run("cat /sys/fs/cgroup/$(cut -d: -f3 /proc/$(pidof etcd)/cgroup)/memory.max")
    assert int(limit) >> 30 == 8
    # On Debian 12 the gateway runs etcd 3.4, which loses the passwords that newer members replicate.
    for user in ("root", cluster.connection()["user"]):
        cluster.assert_refuses(user, "")


def test_the_gateways_member_keeps_the_quorum_and_passes_a_rotation_and_two_restores(branch: Branch):
    admin, network = branch.admin, branch.network
    branch.gateway.install("etcd-server")
    branch.gateway.write("/tmp/client.deb", package_of(branch.gateway.image, "etcd-client").read_bytes())
    branch.gateway.run("systemctl disable --now etcd; dpkg -i /tmp/client.deb")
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
        cluster = Deployed(branch, path)
        cluster.wait_ready()
        admin.wait_applied(GATEWAY)
        assert_is_confined(cluster)

        snapshot = snapshot_take(cluster)
        rotate(cluster)
        for _ in range(2):
            restore(cluster, snapshot)
        assert_is_confined(cluster)

        spaces[0].run("ip link set eth0 down")
        with cluster.store() as store:
            assert store.get("app/kept").value == "yes"
