"""NFs in their processes, with the credentials of a deployed etcd cluster."""

import pytest

from apps.chains.agent.hosts.packages import stores
from apps.chains.agent.hosts.packages.store_folders import assign_folders
from apps.chains.formats.device_spec import NfSpec
from apps.cluster.models import DeploymentClient
from apps.cluster.selectors.stores import nf_connection
from nfvportal.sdk import Store, StoreAccessError
from nfvportal.sdk.nf import NetworkFunction, Profile, Verdict
from tests.support.consensus import deployed
from tests.support.nf_packages import write_distribution
from tests.unit.chains.agent.packages.package_bench import Bench, frame

TRAP, OTHER = frame(23), frame(80)


class Trap(NetworkFunction):
    """The instance that holds the lock lists each host that connects to port 23."""

    profile = Profile(reads=["ip_src", "dst_port"], drops=True)
    parameters = {"properties": {"store": {"type": "string", "format": "store", "default": "c/f"}}}

    def setup(self):
        self.store = self.open_store("store", "trap/")
        self.leader = self.store.lock("trap/leader")

    def process(self, packet):
        if packet.dst_port == 23 and self.leader.is_held:
            self.store.put(f"trap/{packet.ip_src}", "telnet", if_version=0)
        return Verdict.DROP if self.store.get(f"trap/{packet.ip_src}") else Verdict.PASS


@pytest.fixture
def bench(tmp_path, monkeypatch):
    write_distribution(tmp_path, {"trap": f"{__name__}:Trap"})
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(stores, "REPORT_AFTER_S", 0)
    bench = Bench(NfSpec("web/trap", "trap", {}, 1, {1: 0}))
    yield bench
    bench.host.close()


@pytest.mark.slow
def test_an_nf_locks_and_writes_and_keeps_its_copy_without_credentials(db, tmp_path, bench):
    copies = tmp_path / "copies"

    def deliver(connection):
        spec = {"views": {"web/trap": {"store:c/f": {"value": {"connection": connection}}}}}
        bench.host.board.write(assign_folders(spec, copies)["views"]["web/trap"])

    assert "did not start: store c/f: there is no such client" in bench.reasons()[0]
    with (
        deployed("etcd", tmp_path) as service,
        Store(file := service.connection("f", prefix="trap/")) as store,
    ):
        with pytest.raises(StoreAccessError, match="outside the client's prefix"):
            store.put("elsewhere", "")
        name = f"{file['cluster']}/f"
        assert nf_connection(name) is None
        DeploymentClient.objects.update(allows_nfs=True)
        deliver(nf_connection(name))
        bench.until(lambda: bench.run(OTHER) == [OTHER])
        # Another client makes etcd reject the tokens in use.
        with Store(service.connection("reader", prefix="trap/", is_read_only=True)) as reader:
            bench.until(lambda: bench.run(TRAP) == [None])
            assert store.get("trap/10.0.0.1").value == reader.get("trap/10.0.0.1").value == "telnet"
            with pytest.raises(StoreAccessError):
                reader.delete("trap/10.0.0.1")
        bench.until(lambda: any("telnet" in path.read_text() for path in copies.glob("*/*.json")))
        deliver(None)
        bench.kill()
        bench.until(lambda: bench.told("nf_failed")[-1]["fault"] == "store" and bench.host.is_ready)
        store.delete("trap/10.0.0.1")
        assert bench.run(OTHER) == [None]
        assert bench.host.status()["is_started"]
        deliver(file)
        bench.until(lambda: bench.run(OTHER) == [OTHER])
    bench.host.reap()
    assign_folders({}, copies)
    assert not list(copies.iterdir())
