"""Clusters that are not of etcd, from what people enter to the sentence on the page."""

import time
from datetime import timedelta

import pytest
from django.utils import timezone

from apps.cluster.agent.drivers import ovsdb
from apps.cluster.agent.drivers.adapters import ADAPTERS, endpoint_ask, tls_of
from apps.cluster.agent.member import parse_member_spec
from apps.cluster.models import Cluster, ClusterKind, ClusterMember, MemberReport
from apps.cluster.selectors import cluster_line, cluster_list
from apps.cluster.services.readings import clusters_read, reports_take
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.inventory.desired_states import device_reconcile
from nfvportal.portal.inventory.models import DesiredState, Device, Interface, Site
from tests.support.ovsdb import Server, ovsdb_run, why_not
from tests.support.people import session_client
from tests.unit.cluster.mock_controllers import controllers_run, onos_tells
from tests.unit.cluster.rest_calls import URL, _enter

pytestmark = pytest.mark.django_db


def test_people_choose_among_the_kinds_that_can_be_asked() -> None:
    assert {*ClusterKind.values} == {*ADAPTERS}
    body = {"name": "a", "kind": "ovsdb", "endpoints": ["https://a:1"]}
    answer = session_client("admin").post(URL, body, content_type="application/json")
    assert "ssl://10.0.0.1:6641" in answer.content.decode()


@pytest.mark.skipif(bool(why_not()), reason=why_not())
def test_ovsdb_from_afar_keeps_members_that_fall_silent() -> None:
    with ovsdb_run(3) as servers:
        row = _enter("ovsdb", [server.url.replace("//", "") for server in servers])
        assert row.endpoints == [server.url for server in servers]
        clusters_read()
        row.refresh_from_db()
        assert row.leader == servers[0].status()[:4]
        servers[1].kill()
        clusters_read()
        assert row.members.count() == 3
        assert "check that OVSDB is running" in row.members.get(url=servers[1].url).problem
        assert cluster_line(cluster_list().get()).state == "degraded"


@pytest.mark.skipif(bool(why_not()), reason=why_not())
def test_an_agent_beside_one_ovsdb_server_finds_the_others(monkeypatch: pytest.MonkeyPatch) -> None:
    with ovsdb_run(3) as servers:
        row = _enter("ovsdb", [servers[1].url])
        device = Device.objects.create(
            name="host", site=Site.objects.create(name="a"), roles=["cluster.member"]
        )
        Interface.objects.create(device=device, name="lan0", addresses=["127.0.0.3/8"])
        device_reconcile(device.pk)
        _agent_speaks(device, servers[1], monkeypatch)
        assert {member.url for member in row.members.all()} == {server.url for server in servers}
        assert row.members.get(url=servers[1].url).election_timeout_ms == 500


def _agent_speaks(device: Device, server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    """Do what the agent beside a server does; only it sees the control socket."""
    (spec,) = parse_member_spec(DesiredState.objects.get(device=device).spec or {})
    with monkeypatch.context() as patched:
        patched.setattr(ovsdb, "CONTROL_SOCKETS", (str(server.control),))
        told = endpoint_ask(spec.kind, spec.url, spec.access, tls_of(spec.kind, spec.access))
    columns = {
        "at_s": [time.time()],
        "cluster": [spec.number],
        "url": [spec.url],
        "told": [told],
        "paths": [{}],
    }
    reports_take(device_id=device.pk, columns=columns)


def test_onos_raises_no_alarm_for_a_leader_that_it_never_tells() -> None:
    cut: set[str] = set()
    with controllers_run(lambda host, path: onos_tells(host, path, cut)) as (urls, _):
        _enter("onos", urls[:1], user="onos", password="rocks")
        clusters_read()
        line = cluster_line(cluster_list().get())
        assert line.state == "up"
        assert line.paths == {}, "gossip proves no direct path"
        cut |= {"127.0.0.3", "127.0.0.4"}
        clusters_read()
        findings = cluster_line(cluster_list().get()).findings
        assert "The path between onos-3 and onos-4 is down." in [finding.says for finding in findings]
    assert not Alarm.objects.exists()
    page = session_client("viewer").get("/cluster/").content.decode()
    assert "nobody" not in page
    assert "untested on a real controller" in page


@pytest.mark.parametrize(("terms", "kind"), [(True, "stale-log deadlock"), (False, "no leader")])
def test_terms_tell_that_the_longer_log_is_the_older(terms: bool, kind: str) -> None:
    """Only the hub of a star reaches a quorum. Its log is the longest, but others have entries of a newer term."""
    now = timezone.now()
    row = Cluster.objects.create(
        name="a", kind="opendaylight", endpoints=["http://a:1"], read_at=now, leader_since=now - timedelta(seconds=9)
    )  # fmt: skip
    site = Site.objects.create(name="a")
    for name in "abcde":
        log = {"log_index": 9, "log_term": 1} if name == "a" else {"log_index": 7, "log_term": 2}
        ClusterMember.objects.create(
            cluster=row,
            member_id=name,
            name=name,
            url=name,
            term=3,
            **(log if terms else log | {"log_term": None}),
        )
        paths = {
            peer: ["up" if "a" in (name, peer) else "down", None, 1.0] for peer in "abcde" if peer != name
        }
        device = Device.objects.create(name=name, site=site)
        MemberReport.objects.create(
            cluster=row, device=device, url=name, told="", paths=paths, at=now, changed_at=now
        )
    assert cluster_line(cluster_list().get()).findings[0].kind == kind


def test_patience_is_compared_with_measured_round_trips() -> None:
    now = timezone.now()
    row = Cluster.objects.create(name="a", kind="ovsdb", endpoints=["tcp://a:1"], read_at=now)
    device = Device.objects.create(name="a", site=Site.objects.create(name="a"))
    for name, timeout_ms in (("a", 1000), ("b", 200), ("c", None)):
        ClusterMember.objects.create(
            cluster=row, member_id=name, name=name, url=name, leader="a", election_timeout_ms=timeout_ms
        )
    paths = {"b": ["up", True, 30.0], "c": ["up", True, 1.0], "a stranger": ["up", True, 90.0]}
    MemberReport.objects.create(
        cluster=row, device=device, url="a", told="", paths=paths, at=now, changed_at=now
    )
    (found,) = (
        one for one in cluster_line(cluster_list().get()).findings if one.kind == "dangerous settings"
    )
    assert "200 ms, but the RTT is up to 30 ms" in found.says
