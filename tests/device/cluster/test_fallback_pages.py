"""Fallback routing and route exports in the portal: specs, reported state, simulation and downloads."""

import io
import zipfile
from itertools import combinations

import pytest

from apps.cluster.agent.switches.spec import parse_switch_spec
from apps.cluster.mapping import control_wiring, protected_routes
from apps.cluster.models import Cluster
from apps.cluster.selectors import control_line
from apps.cluster.services import switch_reports
from apps.cluster.services.protections import protection_apply
from apps.cluster.tasks import ingest_switch_samples
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.inventory.models import Interface
from tests.bed.processes import run
from tests.device.in_namespace import add_wire, in_namespace, ip
from tests.support.people import session_client
from tests.unit.cluster.engine.routes.networks import delay_ms, has_way, network
from tests.unit.cluster.formats.ovs_fabric import fabric
from tests.unit.cluster.switch_specs import specs

pytestmark = pytest.mark.django_db


@pytest.fixture(autouse=True)
def _reports_stay_fresh(monkeypatch):
    """Real switches repeat their reports; these tests send each once, and may run slowly."""
    monkeypatch.setattr(switch_reports, "FRESH_S", None)


def report(cluster: Cluster, *switches: str, missing: str = "", **fields: object) -> None:
    wiring = control_wiring(cluster)
    for switch in switches or wiring.devices:
        adjacent = [link for link in wiring.ports[switch] if link != missing]
        status = {
            "adjacent": adjacent,
            "bypassed": [],
            "rerouted": [],
            "unreachable": [],
            "error": "",
            **fields,
        }
        ingest_switch_samples(wiring.devices[switch], {"cluster": [cluster.pk], "fallback": [status]})


def test_each_link_has_its_own_key(cluster: Cluster) -> None:
    protection_apply(cluster=cluster, actor="test")
    one, two = (parse_switch_spec(specs()[name])[0].fallback for name in ("sw-1", "sw-2"))
    near, far = one.links["sw1-sw2"], two.links["sw1-sw2"]
    assert (near.path.local, near.path.peer, near.key) == (far.path.peer, far.path.local, far.key)
    assert len({link.key for link in one.links.values()}) == 3
    assert (one.attached, one.switch_count) == (("ctl-1",), 6)


def test_reports_show_on_the_page_in_rest_and_as_an_alarm(cluster: Cluster) -> None:
    client, alarms = (
        session_client("viewer"),
        Alarm.objects.filter(kind="cluster.fallback_blocked", lasts=True),
    )

    def states() -> list[str]:
        rows = client.get(f"/api/v1/cluster/clusters/{cluster.pk}/protection/switches/").json()
        return [row["state"] for row in rows[:3]]

    assert states() == []
    protection_apply(cluster=cluster, actor="test")
    with pytest.raises(InvalidInputError, match="adjacent"):
        report(cluster, "sw-1", adjacent=7)
    assert states() == ["unknown"] * 3
    report(cluster, missing="sw1-sw2")
    assert states() == ["blocked", "blocked", "standby"]
    assert "sw1-sw2, but routing messages do not. Allow UDP 4797" in alarms.first().words

    report(cluster, "sw-1", "sw-2", missing="sw1-sw2", bypassed=["sw1-sw2"], rerouted=["<ctl-4>"])
    report(cluster, "sw-3", unreachable=["ctl-5"])
    assert states() == ["rerouting", "rerouting", "partitioned"]
    assert not alarms.exists()
    assert control_line(cluster).broken == {"sw1-sw2"}
    page = client.get(f"/cluster/{cluster.pk}/").content.decode()
    assert "ready on 6 of 6 switches" in page
    assert "Detours to &lt;ctl-4&gt;." in page


def test_the_simulation_counts_on_fallback_routing_only_where_it_runs(cluster: Cluster) -> None:
    protection_apply(cluster=cluster, actor="test")
    wiring = control_wiring(cluster)
    one, static = wiring.network, protected_routes(cluster, wiring)
    failed = next(
        failed
        for failed in combinations([link.name for link in one.links], 4)
        if all(has_way(one, member, "ctl-1", failed) for member in one.members)
        and any(delay_ms(one, static, member, "ctl-1", failed) is None for member in one.members)
    )

    def is_unaffected(links) -> bool:
        outlook = control_line(cluster, links).suppositions[0].outlook
        return (outlook.leaders, outlook.refused) == (["ctl-1"], [])

    assert not is_unaffected(failed)
    report(cluster)
    assert is_unaffected(failed)
    assert not is_unaffected(list(wiring.ports["sw-2"]))


def download(cluster: Cluster, syntax: str) -> dict[str, str]:
    """Return the files of sw-1."""
    url = f"/api/v1/cluster/clusters/{cluster.pk}/protection/export/"
    response = session_client("viewer", name=syntax).get(url, {"format": syntax})
    assert response["Content-Disposition"] == f'attachment; filename="control-{syntax}.zip"'
    archive = zipfile.ZipFile(io.BytesIO(response.content))
    assert len(archive.namelist()) == 12
    return {path.name: path.read_text() for path in zipfile.Path(archive, "sw-1/").iterdir()}


def test_downloads_load_into_linux_and_open_vswitch(cluster: Cluster) -> None:
    assert "ip route 10.30.2.10/32 10.31.12.2 to-sw-2 1\n" in download(cluster, "frr")["frr.conf"]
    protection_apply(cluster=cluster, actor="test")
    files = download(cluster, "linux") | download(cluster, "openflow")
    interfaces = dict(
        Interface.objects.filter(device__name="sw-1", name__startswith="to-").values_list("name", "addresses")
    )

    @in_namespace
    def load_linux() -> None:
        for name, addresses in interfaces.items():
            add_wire(name, addresses[0])
        run("sysctl", "-qp", "-", input=files["sysctl.conf"])
        run("ip", "-batch", "-", input=files["routes.batch"])
        assert "dev to-sw-2" in ip("route get 10.30.2.10 from 10.30.1.10 iif to-ctl-1")

    load_linux()
    with fabric(network([("a", "b")])) as bridges:
        for number, name in enumerate(sorted(interfaces), 11):
            bridges.change("add-port", "a", name, "--", "set", "interface", name, f"ofport_request={number}")
        ovs, ofctl = bridges.switch, ("ovs-ofctl", "-O", "OpenFlow13")
        control = f"unix:{ovs.directory}/a.mgmt"
        for kind in ("groups", "flows"):
            ovs.command(*ofctl, f"add-{kind}", control, "-", text=files[f"{kind}.txt"])
        assert "nw_dst=10.30.1.10 actions=output:11" in ovs.command(*ofctl, "dump-flows", control)
        assert "watch_port:12,actions=output:12" in ovs.command(*ofctl, "dump-groups", control)


def test_an_export_names_what_is_wrong(cluster: Cluster) -> None:
    client, url = session_client("viewer"), f"/api/v1/cluster/clusters/{cluster.pk}/protection/export/"
    Interface.objects.filter(device__name="sw-1", name="to-sw-2").update(name="x\nrule flush")
    for query, field in (
        ("format=p4", "format"),
        ("failures=9", "failures"),
        ("extra_ms=-1", "extra_ms"),
        ("", "interface"),
    ):
        response = client.get(f"{url}?{query}")
        assert (response.status_code, response.json()["errors"][0]["field"]) == (400, field)
