"""Leader events, the health query and the shipped rule, with a real etcd."""

import signal

import pytest

from apps.chains.seeds import catalogue_seed
from apps.cluster.models import Cluster
from apps.cluster.services.readings import clusters_read
from nfvportal.portal.automation.tasks import undo
from nfvportal.portal.events.models import Event
from tests.support.automation import deliver, shipped_rule_enable
from tests.support.chains import fabric_make, plan_of, runnable
from tests.support.etcd import etcd_run
from tests.support.interfaces import check_event, query
from tests.support.people import session_client
from tests.support.waiting import wait_until

pytestmark = pytest.mark.django_db


def leader():
    clusters_read()
    deliver()
    undo()
    return query("cluster.health", cluster="control")["clusters"][0]["leader"]


@pytest.mark.slow
def test_chain_changes_are_held_while_the_cluster_has_no_leader():
    catalogue_seed()
    fabric_make()
    client, url = session_client("operator"), f"/api/v1/chains/plans/{plan_of(runnable()).pk}/apply/"
    shipped_rule_enable("hold-chains-without-leader", conditions=[{"field": "cluster", "value": "control"}])
    with etcd_run("a", "b") as members:
        Cluster.objects.create(name="control", endpoints=[members[0].url])
        wait_until(leader, "a leader", every_s=0.2)
        members[1].process.send_signal(signal.SIGSTOP)
        wait_until(lambda: not leader(), "no leader", every_s=0.2)
        response = client.post(url)
        assert response.status_code == 409
        assert "on hold: cluster control has no leader" in response.json()["detail"]
        members[1].process.send_signal(signal.SIGCONT)
        wait_until(leader, "a leader again", every_s=0.2)
    assert client.post(url).status_code == 202
    for event in Event.objects.filter(type__startswith="cluster.leader"):
        check_event(event)
