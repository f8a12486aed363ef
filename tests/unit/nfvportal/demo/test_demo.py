"""The topology ``demo`` without a lab: what it seeds, what it leaves alone, and when its traffic is heavy."""

import contextlib
import os
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path

import pytest
import redis
from django.conf import settings
from django.core.management import call_command
from django.utils import timezone

from apps.chains.engine.nfs.shipped import shipped_types
from apps.chains.models import Chain, Deployment, Plan
from apps.chains.seeds import APPLY_ATTEMPTS_MAX, HYBRID, SEQUENTIAL, SURICATAS
from apps.chains.services.baselines import baseline_pair
from apps.chains.services.chains import chain_delete
from apps.chains.services.deployments import deployment_activate, deployment_begin, deployment_finish
from apps.cluster.models import Cluster
from apps.cluster.services.readings import IN_LAB, clusters_read
from apps.mptcp.models import Sensor
from apps.mptcp.specs import traffic_spec as mptcp_traffic_spec
from apps.wan.pairs.portal.models import SitePair
from apps.wan.pairs.portal.services import pairs_delete
from nfvportal.lab.traffic.flows import parse_endpoints, parse_flows
from nfvportal.plugins.registry import registry
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.demo.demo import demo_reconcile
from nfvportal.portal.demo.models import HeavyTraffic
from nfvportal.portal.inventory.desired_states import marked_reconcile
from nfvportal.portal.inventory.models import DesiredState, Device, Link, SeedRecord
from nfvportal.portal.inventory.seeds import seed_demo
from nfvportal.portal.jobs.models import Job, JobState
from nfvportal.portal.web.live import publish
from tests.support.chains import servers_report
from tests.support.people import token_client

pytestmark = [pytest.mark.django_db, pytest.mark.slow]
API = "/api/v1/lab/traffic/"


@pytest.fixture(autouse=True)
def _own_lab(settings, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    settings.LAB_TOPOLOGY, settings.AGENTS_DIR, settings.LAB_SOCKET = "demo", tmp_path, tmp_path / "lab.sock"
    monkeypatch.setattr("apps.chains.seeds.has_suricata", lambda: True)
    # Other tests leave subscriptions behind.
    monkeypatch.setattr(publish, "EVENT_CHANNEL", f"{tmp_path.name}:{os.getpid()}:")


@pytest.fixture
def demo(tmp_path: Path) -> None:
    seed_demo(tmp_path, "demo")


@contextlib.contextmanager
def _following(topic: str) -> Iterator[None]:
    with redis.Redis.from_url(settings.VALKEY_URL) as client, client.pubsub() as subscription:
        subscription.subscribe(publish.EVENT_CHANNEL + topic)
        assert subscription.get_message(timeout=60)
        yield
        subscription.unsubscribe()
        assert subscription.get_message(timeout=60)


def _sending() -> tuple[bool, float]:
    """Return whether the bulk flow is unlimited, and the rate of the chains' generator, from their desired states."""
    demo_reconcile()
    marked_reconcile()
    host = DesiredState.objects.get(device__name="branch-host", role="lab.traffic").spec
    generator = DesiredState.objects.get(device__name="dc-generator", role="chains.traffic").spec
    return "interval_ms" not in host["flows"][0], generator["rate_pps"]


def _devices_get_ready() -> None:
    servers_report(*shipped_types())
    marked_reconcile()
    Device.objects.update(status="online")
    DesiredState.objects.update(
        applied_revision=1, applied_ok=True, applied_at=timezone.now() - timedelta(minutes=1)
    )


def test_traffic_is_heavy_only_for_the_app_that_is_watched(demo: None) -> None:
    assert _sending() == (False, 30)
    with _following("chain:inspection"), _following("devices"):
        assert _sending() == (False, 1000)
    with _following("mptcp"):
        assert _sending() == (True, 30)
    assert _sending() == (False, 30)


def test_requested_traffic_ends_with_its_time(demo: None) -> None:
    client = token_client("operator", can_write=True)
    for wrong in (-1, 3601, "long", None):
        response = client.post(API, {"duration_s": wrong}, content_type="application/json")
        assert (response.status_code, response.json()["errors"][0]["field"]) == (400, "duration_s")
    senders = client.post(API, {"duration_s": 3600}, content_type="application/json").json()["senders"]
    assert all(sender["is_heavy"] and sender["requested_until"] for sender in senders)
    assert _sending() == (True, 1000)
    HeavyTraffic.objects.update(requested_until=timezone.now())
    assert _sending() == (False, 30)
    for duration_s in (3600, 0):
        client.post(API, {"duration_s": duration_s}, content_type="application/json")
    assert not any(sender["is_heavy"] for sender in client.get(API).json()["senders"])


def test_parts_of_the_demo_run_as_before_and_gain_the_rest_later(settings, tmp_path: Path) -> None:
    settings.LAB_TOPOLOGY = "branch+datacenter"
    call_command("seed", demo=True, verbosity=0)
    assert _sending() == (True, 200)
    assert SitePair.objects.get().probe_interval_ms == 10
    assert not Chain.objects.filter(name=HYBRID).exists()
    SeedRecord.objects.all().delete()  # as an earlier release left it
    Sensor.objects.update(sampling_ratio=0.5)
    settings.LAB_TOPOLOGY = "demo"
    call_command("seed", demo=True, verbosity=0)
    assert (Cluster.objects.get().name, Chain.objects.count()) == ("quorum", 6)
    assert (SitePair.objects.get().probe_interval_ms, Sensor.objects.get().sampling_ratio) == (100, 0.5)


def test_what_a_user_deleted_or_changed_stays_so_until_it_is_restored(demo: None) -> None:
    def existing() -> list[bool]:
        rows = (
            Chain.objects.filter(name=HYBRID), Chain.objects.filter(name="web-filter"), Cluster.objects.all(),
            SitePair.objects.all(), Sensor.objects.all(), Device.objects.filter(name="etcd-3"),
            Link.objects.filter(name="lan-hq"),
        )  # fmt: skip
        return [one.exists() for one in rows]

    for name in (HYBRID, "web-filter"):
        chain_delete(name=name, actor=None)
    pairs_delete(pairs=[SitePair.objects.get()], actor=None)
    Link.objects.filter(name__in=("lan-hq", "etcd3-ring3")).delete()
    for rows in (Cluster.objects.all(), Sensor.objects.all(), Device.objects.filter(name="etcd-3")):
        rows.delete()
    Device.objects.filter(name="gw-a").update(roles=["wan.gateway", "mptcp.sensor"])
    call_command("seed", demo=True, verbosity=0)
    demo_reconcile()
    assert not any(existing())
    assert "mptcp.enforcer" not in Device.objects.get(name="gw-a").roles
    call_command("seed", demo=True, restore=True, verbosity=0)
    assert all(existing())


def test_chains_are_deployed_once_when_the_devices_are_ready(demo: None) -> None:
    demo_reconcile()
    assert not Job.objects.exists()
    _devices_get_ready()
    for _ in range(2):
        demo_reconcile()
    assert Job.objects.count() == 3
    for job in Job.objects.all():
        row = deployment_begin(plan_id=job.params["plan"], job_id=job.pk, actor=None)
        deployment_activate(row)
        deployment_finish(row, {})
    assert {plan.chain.name for plan in Plan.objects.all() if plan.content["obligations"]} == {
        HYBRID,
        SURICATAS,
    }
    assert {baseline_pair(chain) for chain in Chain.objects.all()} == {(HYBRID, SEQUENTIAL), None}
    Job.objects.all().delete()
    Deployment.objects.update(status="removed", is_active=False, is_installed=False)
    _devices_get_ready()
    demo_reconcile()
    assert not Job.objects.exists()


def test_deployment_that_fails_is_tried_a_few_times(demo: None) -> None:
    for name in (SEQUENTIAL, SURICATAS):
        chain_delete(name=name, actor=None)
    _devices_get_ready()
    for _ in range(APPLY_ATTEMPTS_MAX + 2):
        demo_reconcile()
        Job.objects.update(state=JobState.FAILED, finished_at=timezone.now())
    assert Job.objects.count() == APPLY_ATTEMPTS_MAX


def test_cluster_of_a_lab_that_is_starting_raises_no_alarm(demo: None, settings) -> None:
    clusters_read()
    settings.LAB_SOCKET.touch()
    clusters_read()
    assert list(Cluster.objects.get().problems.values()) == [IN_LAB], "the portal does not connect to it"
    assert not Alarm.objects.exists()
    os.utime(settings.LAB_SOCKET, (0, 0))
    clusters_read()
    assert Alarm.objects.get(lasts=True).kind == "cluster.silent"


def test_mptcp_has_traffic_of_its_own_only_where_no_other_app_sends_any(demo: None, monkeypatch) -> None:
    client, server = (Device.objects.get(name=name) for name in ("branch-legacy", "hq-server"))
    assert mptcp_traffic_spec(client) is None
    monkeypatch.delitem(registry().roles, "lab.traffic")
    (sender,), (receiver,) = (parse_flows(mptcp_traffic_spec(device)) for device in (client, server))
    assert (sender.address, sender.port) == (receiver.address, receiver.port)
    assert len(parse_endpoints(mptcp_traffic_spec(client))) == 2
