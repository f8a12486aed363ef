"""Which agents prepare relays, and when the portal leaves a cut to them."""

import time
from dataclasses import asdict
from importlib import import_module

import pytest
from django.apps import apps
from django.utils import timezone

from apps.cluster.engine.detours import DetourReport
from apps.cluster.models import Cluster
from apps.cluster.selectors import cluster_list
from apps.cluster.services.readings import reports_take
from apps.cluster.specs.prepared_relays import covers, detour_problems
from nfvportal.portal.inventory.desired_states import devices_mark
from tests.support.devices import desired_spec, device_id
from tests.support.people import session_client

pytestmark = [pytest.mark.django_db, pytest.mark.slow]


def report(cluster, name, detours=None):
    row = {
        "at_s": time.time(),
        "cluster": cluster.pk,
        "url": cluster.members.get(name=name).url,
        "told": "stopped",
    }
    row |= {"paths": {}, **({"detours": asdict(detours)} if detours else {})}
    reports_take(device_id=device_id(name), columns={key: [value] for key, value in row.items()})


def test_only_current_agents_of_a_cluster_that_opted_in_prepare_relays(cluster, monkeypatch):
    def prepared(**fields):
        body = {"repair": "relay", "is_allowed": True, **fields}
        operator.post(
            f"/api/v1/cluster/clusters/{cluster.pk}/automatic/", body, content_type="application/json"
        )
        return [desired_spec(name, "cluster.member").get("prepared") for name in ("ctl-1", "ctl-2")]

    monkeypatch.setattr("apps.cluster.services.readings.cluster_look", lambda **_: None)
    operator = session_client("operator")
    devices_mark(device_id(f"ctl-{number}") for number in (1, 2))
    assert desired_spec("ctl-1", "cluster.member")["clusters"]
    report(cluster, "ctl-1", DetourReport({"ctl-2": {"ctl-3": True}}))
    report(cluster, "ctl-2")
    assert prepared(prepares_relays=False) == prepared() == [None, None]
    assert prepared(prepares_relays=True) == [[cluster.pk], None]
    assert "ctl-2: no current agent is reporting" in detour_problems(cluster_list().get(), timezone.now())
    assert not covers(cluster_list().get(), [("ctl-2", "ctl-1")], timezone.now())

    report(cluster, "ctl-2", DetourReport({"ctl-1": {"ctl-3": True}}))
    assert desired_spec("ctl-2", "cluster.member")["prepared"] == [cluster.pk]
    assert covers(cluster_list().get(), [("ctl-2", "ctl-1")], timezone.now())
    assert not covers(cluster_list().get(), [("ctl-2", "ctl-4")], timezone.now())
    assert prepared(is_allowed=False) == [None, None]


def test_an_upgrade_opts_in_only_controllers():
    for kind in ("etcd", "ovsdb", "opendaylight", "atomix"):
        Cluster.objects.create(name=kind, kind=kind, endpoints=[])
    import_module("apps.cluster.migrations.0017_prepared_relays").keep_portal_relays(apps, None)
    assert [one.name for one in Cluster.objects.filter(prepares_relays=True)] == ["atomix", "opendaylight"]
