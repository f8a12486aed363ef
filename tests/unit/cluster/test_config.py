"""Clusters and their route protection in configuration files."""

import pytest
from django.contrib.auth.models import AnonymousUser

from apps.cluster.mapping import access_of
from apps.cluster.models import Cluster, ClusterMember, Protection
from apps.cluster.services.clusters import cluster_save
from apps.cluster.services.protections import protection_apply, requested_protections_apply
from apps.cluster.specs import member_spec, probe_port
from nfvportal.portal.config.services import config_diff
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.models import Device
from tests.support.configuration import apply, assert_no_change, example, exported, rejected

pytestmark = pytest.mark.django_db
CLUSTERS, PROTECTIONS = "cluster.clusters", "cluster.route_protections"
PROTECTED = {PROTECTIONS: [{"cluster": "control", "failures": 1}]}


def etcd(name="core-etcd", **fields):
    return {CLUSTERS: [{"name": name, **fields}]}


@pytest.mark.slow
def test_a_cluster_is_changed_and_pruned():
    apply(example("cluster"))
    assert_no_change(example("cluster"), prune=True)
    secrets = {"secrets": {"SECRET_ETCD": " pass word "}}
    assert rejected(etcd(password={"env": "SECRET_ETCD"}) | secrets) == "password: needs user"
    change = (
        etcd(user="monitor", password={"env": "SECRET_ETCD"}, probe_port=4999, automatic_repairs=["protect"])
        | secrets
    )
    assert apply(change) == [f"update {CLUSTERS} core-etcd"]
    assert_no_change(change)
    apply(etcd(tries_writes=True))
    (spec,) = member_spec(Device.objects.get(name="core-etcd-1"))["clusters"]
    assert (spec["port"], spec["access"]) == (4999, {"user": "monitor", "password": " pass word "})
    assert Cluster.objects.get().automatic == ["lead packets around"]
    apply(etcd(user=""))
    assert access_of(Cluster.objects.get()).password == ""
    assert apply({CLUSTERS: []}, prune=True) == [f"delete {CLUSTERS} core-etcd"]


@pytest.mark.slow
def test_the_stored_password_is_not_sent_to_a_new_endpoint():
    apply(example("cluster"))
    given = {"user": "monitor", "password": {"env": "SECRET_ETCD"}}
    secrets = {"secrets": {"SECRET_ETCD": "word"}}
    apply(etcd(**given) | secrets)
    moved, (kept,) = {"endpoints": ["https://192.0.2.99:2379"]}, exported(CLUSTERS)
    for document in (etcd(**moved), {CLUSTERS: [kept | moved]}):
        assert rejected(document).startswith("password: must be given again")
    assert apply(etcd(**given, **moved) | secrets) == [f"update {CLUSTERS} core-etcd"]
    assert access_of(Cluster.objects.get()).password == "word"


def test_a_password_whose_key_is_lost_is_entered_again(admin_client):
    def change(**fields):
        tag = admin_client.get(url).headers["ETag"]
        return admin_client.patch(url, fields, content_type="application/json", headers={"If-Match": tag})

    apply(example("cluster"))
    Cluster.objects.update(user="monitor", secrets_sealed="with a key that is lost")
    cluster = Cluster.objects.get()
    url = f"/api/v1/cluster/clusters/{cluster.pk}/"
    for page in ("", "edit/"):
        assert admin_client.get(f"/cluster/{cluster.pk}/{page}", follow=True).status_code == 200
    assert "enter it again" in change(user="monitor").text
    assert change(password="word").status_code == 200
    assert access_of(Cluster.objects.get()).password == "word"


def test_new_endpoints_keep_the_automatic_repairs_that_the_file_lists():
    document = example("cluster")
    apply(document)
    document[CLUSTERS][0]["endpoints"] = ["https://192.0.2.12"]
    assert apply(document) == [f"update {CLUSTERS} core-etcd"]
    assert_no_change(document)


def test_a_new_cluster_avoids_a_configured_probe_port():
    apply(example("cluster"))
    next_default = probe_port(Cluster(pk=Cluster.objects.get().pk + 1))
    apply(etcd(probe_port=next_default))
    cluster_save(
        cluster=Cluster(name="second", endpoints=["https://192.0.2.11:3379"]), secrets={}, actor=None
    )
    apply(etcd("third", endpoints=["https://192.0.2.11:4379"]))
    assert len({each["probe_port"] for each in exported(CLUSTERS)}) == 3
    (warning,) = config_diff(etcd("second", probe_port=next_default), actor="ci").warnings
    assert "core-etcd, second have the same probe_port" in warning


@pytest.mark.slow
def test_a_protection_is_applied_changed_and_pruned(cluster):
    assert apply(PROTECTED) == [f"create {PROTECTIONS} control"]
    assert_no_change(PROTECTED)
    assert rejected({PROTECTIONS: [{"cluster": "control", "failures": 4}]}).startswith("failures: ")
    assert apply({PROTECTIONS: [{"cluster": "control", "extra_ms": 50}]}) == [f"update {PROTECTIONS} control"]
    row = Protection.objects.get()
    assert (row.failures, row.extra_ms, row.applied_by, len(row.specs)) == (1, 50, "ci", 6)
    assert apply({PROTECTIONS: []}, prune=True) == [f"delete {PROTECTIONS} control"]
    assert (Protection.objects.count(), Cluster.objects.count()) == (0, 1)


@pytest.mark.slow
def test_the_routes_of_an_automatic_repair_are_not_pruned(cluster):
    protection_apply(cluster=cluster, failures=1, actor=AnonymousUser())
    assert_no_change({PROTECTIONS: []}, prune=True)


@pytest.mark.parametrize("is_wired", [True, False])
def test_a_protection_waits_for_the_members(cluster, is_wired):
    members = list(cluster.members.all())
    cluster.members.all().delete()
    apply(PROTECTED)
    requested_protections_apply()
    assert not Protection.objects.exists()
    assert_no_change(PROTECTED)
    ClusterMember.objects.bulk_create(members)
    if not is_wired:
        cluster.members.update(address="192.0.2.1")
    requested_protections_apply()
    assert list(Protection.objects.values_list("failures", "applied_by")) == [(1, "ci")] * is_wired
    assert len(exported(PROTECTIONS)) == is_wired
    assert Event.objects.filter(type="cluster.protection_failed").exists() != is_wired
