"""Which servers are the cluster, and who has led it, when real OVSDB servers lose their data or their agents."""

import time
from datetime import timedelta

import pytest
from django.db.models import F

from apps.cluster.agent.drivers import ovsdb
from apps.cluster.mapping import past_of
from apps.cluster.models import Cluster
from apps.cluster.selectors import cluster_line, cluster_list
from apps.cluster.services.readings import clusters_read
from nfvportal.portal.alarms.models import Alarm
from tests.support.ovsdb import ovsdb_run, why_not, wiped
from tests.support.people import session_client
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.django_db, pytest.mark.slow, pytest.mark.skipif(bool(why_not()), reason=why_not())]


@pytest.fixture
def servers():
    with ovsdb_run(3) as running:
        Cluster.objects.create(name="ovn", kind="ovsdb", endpoints=[server.url for server in running])
        wait_until(lambda: polled().state == "up", "the cluster is up")
        yield running


def see_control_sockets(monkeypatch, servers):
    """Read what agents beside the servers would."""
    monkeypatch.setattr(ovsdb, "CONTROL_SOCKETS", (f"{servers[0].control.parent}/*.ctl",))


def polled():
    clusters_read()
    return cluster_line(cluster_list().get())


def alarms():
    return {*Alarm.objects.filter(lasts=True).values_list("kind", flat=True)}


@pytest.mark.parametrize("has_agents", [False, True])
def test_a_server_that_founds_a_new_cluster_is_a_split_brain(servers, monkeypatch, has_agents):
    if has_agents:
        see_control_sockets(monkeypatch, servers)
    healthy = {server.status()[:4] for server in servers[1:]}
    with wiped(servers[0]):
        wait_until(
            lambda: polled().cluster.leader in healthy and alarms() == {"cluster.split_brain"}, "one alarm"
        )
        line = polled()
        assert line.state == "down"
        assert line.sentence.startswith(f"Split brain: another cluster responds at {servers[0].url},")
        assert {member.name for member in line.members if not member.problem} == healthy
        assert "Split brain" in session_client("viewer").get(f"/cluster/{line.cluster.pk}/").content.decode()

        for server in servers[1:]:
            server.kill()
        line = polled()
        assert (line.state, len(line.members)) == ("down", 3), "the stray server alone is not the cluster"
        assert "cluster.split_brain" in alarms()


def test_a_cluster_that_replaces_all_members_is_adopted(servers):
    before = polled().cluster.reported_id
    with wiped(servers[0]) as first, wiped(servers[1], joins=first), wiped(servers[2], joins=first):
        assert polled().cluster.reported_id not in ("", before)
        wait_until(lambda: polled().state == "up", "it is up")
        assert not alarms()


@pytest.mark.parametrize("has_agents", [False, True])
def test_the_old_id_of_a_rejoined_server_is_to_be_kicked(servers, monkeypatch, has_agents):
    if has_agents:
        see_control_sockets(monkeypatch, servers)
    old = servers[2].status()[:4]
    with wiped(servers[2], joins=servers[0]):

        def problem():
            return {member.name: member.problem for member in polled().members}.get(old)

        wait_until(lambda: problem().endswith(f"cluster/kick DATABASE {old}"), "the advice")
        servers[0].tell("cluster/kick", old)
        if not has_agents:  # nothing shows the removal
            Cluster.objects.get().members.update(answered_at=F("answered_at") - timedelta(minutes=11))
        wait_until(lambda: problem() is None and polled().state == "up", "the old member is gone")
        assert not alarms()


def test_a_term_that_only_agents_know_is_no_election(servers, monkeypatch):
    first = polled().cluster
    started_s = time.time()
    for _ in range(3):
        with monkeypatch.context() as patched:
            see_control_sockets(patched, servers)
            assert polled().cluster.leader_term
        line = polled()
    assert (line.state, line.cluster.leader_since) == ("up", first.leader_since)
    assert not past_of(line.cluster, started_s).led


def test_the_cost_of_a_relay_is_stated_before_it_is_made_automatic(servers):
    page = session_client("viewer").get(f"/cluster/{polled().cluster.pk}/").content.decode()
    assert "the reconnected server forces an election" in page
