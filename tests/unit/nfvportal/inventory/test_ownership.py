"""A stolen device reports about another site's links, chains and clusters: nothing changes there."""

import time
import uuid
from dataclasses import replace

import pytest
from django.apps import apps
from django.utils import timezone

from apps.chains.models import HopLatest, LatencySample
from apps.chains.seeds import catalogue_seed
from apps.cluster.models import Cluster, Protection
from apps.wan.pairs.portal.models import LinkLatest, WanLink
from apps.wan.standby.portal.models import Standby
from nfvportal.celery import app
from nfvportal.plugins import AppManifest, EventType
from nfvportal.plugins.registry import registry
from nfvportal.portal.audit.models import AuditEntry
from nfvportal.portal.events.models import Event
from nfvportal.portal.fleet.ownership import owned_rows
from nfvportal.portal.fleet.samples import samples_ingest
from nfvportal.portal.fleet.sessions import Delivery, agent_events_store
from nfvportal.portal.inventory.desired_states import marked_reconcile
from nfvportal.portal.inventory.models import Device, Site
from tests.support.automation import agent_reports, deliver, shipped_rule_enable
from tests.support.chains import classifier_columns, deployed, fabric_make, runnable, server_columns
from tests.unit.wan.link_reports import _say

pytestmark = [pytest.mark.django_db, pytest.mark.slow]
FLOW = {"proto": 6, "src": "10.1.1.10", "src_port": 4000, "dst": "192.0.2.9", "dst_port": 80}


@pytest.fixture
def network(pair):
    """Return what names the victims' objects."""
    app.loader.import_default_modules()
    _say("up")
    catalogue_seed()
    fabric = fabric_make()
    live = deployed(runnable())
    cluster = Cluster.objects.create(name="control", endpoints=[])
    Device.objects.create(name="enforcer", site=pair.gateway_a.site, roles=["mptcp.enforcer"])
    Device.objects.create(name="stolen", site=Site.objects.create(name="far"), roles=list(registry().roles))
    for name in registry().rules:
        if name.startswith(("block-", "drain-", "scale-")):
            shipped_rule_enable(name)
    marked_reconcile()
    specs = {str(fabric["dc-classifier"].pk): {"ports": {"s1-s2": {}}}}
    Protection.objects.create(cluster=cluster, failures=1, network={}, specs=specs, applied_at=timezone.now())
    return live, [
        {"link": "fiber"},
        {"link": "s1-s2"},
        {"wan_link": "fiber"},
        {"subject": "fiber"},
        {"pair": pair.name},
        {"chain": "web-vpn"},
        {"subject": "web-vpn"},
        {"instance": "web-vpn/vpn"},
        {"nf": "web-vpn/vpn"},
        {"path": live.chain.path},
        {"path": float(live.chain.path)},
        {"link": ["fiber"]},
        {"cluster": cluster.pk},
    ]


def plausible():
    """Return the other fields that reactions and rules need in order to act."""
    now_s = time.time()
    times = dict.fromkeys(("at_s", "last_heard_at_s", "detected_at_s", "acted_at_s", "up_at_s"), now_s)
    down = {"name": "fiber", "state": "down", "direction": "both", "since_s": now_s}
    return {
        **times, "direction": "both", "detection_ms": 1, "action_ms": 1, "moves": [], "flap_count": 9,
        "severity": "high", "signature": "worm", "subflows": [FLOW], "tokens": [7], "fault": "crash",
        "field": "payload", "epoch": 1, "instances": 4, "pairs": [{"links": [down]}],
    }  # fmt: skip


def victims_rows():
    """Return all stored rows but the logs, and those about the stolen device or its site."""
    stolen = Device.objects.get(name="stolen")
    logs = {"audit.AuditEntry", "events.Event", "automation.Match"}
    own = {"device_id": stolen.pk, "site_id": stolen.site_id, "kind": "automation.rule_failed"}
    return {
        model._meta.label: [
            row
            for row in model._base_manager.order_by("pk").values()
            if not any(row.get(column) == value for column, value in own.items())
        ]
        for model in apps.get_models()
        if model._meta.label not in logs and model._meta.managed
    }


def send(device, role, event, data):
    row = Device.objects.get(name=device)
    frame = {
        "role": role,
        "event": event,
        "at_s": time.time(),
        "data": data,
        "boot_id": uuid.uuid4().hex,
        "id": 1,
    }
    agent_events_store([Delivery(row.pk, device, [frame], 0)])


def react():
    for event in Event.objects.exclude(source_key=None).order_by("pk"):
        for task in registry().reactions.get(event.type, ()):
            app.tasks[task].apply(kwargs={"event_id": event.pk}, retries=2, throw=True)
    deliver()


def test_no_event_of_another_site_changes_anything(network):
    _, names = network
    before, newest = victims_rows(), Event.objects.latest("pk").pk
    for event in sorted({*registry().events, *registry().reactions}):
        declared = registry().events.get(event)
        roles = [role for role in registry().roles if role.partition(".")[0] == event.partition(".")[0]]
        for role in declared.owner.roles or roles[:1] if declared else roles[:1]:
            for named in ({}, *names):
                send("stolen", role, event, plausible() | named)
    react()
    assert victims_rows() == before
    stored = Event.objects.filter(pk__gt=newest, type__in=registry().events).exclude(source_key=None)
    assert set(stored.values_list("subject", flat=True)) == {"stolen"}


def test_a_gateway_cannot_drain_another_branchs_link(network):
    send("stolen", "wan.gateway", "wan.link_failed", plausible() | {"link": "fiber"})
    react()
    assert not WanLink.objects.get(link__name="fiber").drain


def test_the_same_events_take_effect_from_their_owners(network):
    live, _ = network
    send("gw-a", "wan.gateway", "wan.link_failed", plausible() | {"link": "fiber"})
    send(live.servers[0], "chains.server", "chains.nf_failed", plausible() | {"chain": "web-vpn"})
    react()
    assert WanLink.objects.get(link__name="fiber").drain
    assert apps.get_model("alarms.Alarm").objects.filter(kind="chains.nf_failed").exists()


def batches(live, names):
    row = {"at_s": time.time(), "rx_bps": 1, "tx_bps": 1, "state": "down"}
    yield from ({name: [value] for name, value in (row | named).items()} for named in names)
    yield from (classifier_columns(live), server_columns(live))


def test_no_samples_of_another_site_change_anything(network):
    live, names = network
    before, stolen = victims_rows(), Device.objects.get(name="stolen")
    roles = [name for name, role in registry().roles.items() if role.samples_task]
    samples_ingest([(role, stolen.pk, columns) for role in roles for columns in batches(live, names)])
    assert victims_rows() == before

    owners = {"wan.gateway": "gw-a", "chains.classifier": "dc-classifier", "chains.server": live.servers[0]}
    for role, name in owners.items():
        samples_ingest(
            [(role, Device.objects.get(name=name).pk, columns) for columns in batches(live, names)]
        )
    assert all(model.objects.exists() for model in (LinkLatest, HopLatest, LatencySample))


def test_a_batch_keeps_the_senders_own_rows_and_a_standby_reports_for_its_gateway(pair):
    second = Device.objects.create(name="gw-a2", site=pair.gateway_a.site, roles=["wan.gateway"])
    Standby.objects.create(gateway=pair.gateway_a, device=second, addresses=[])
    columns = {"link": ["fiber", "gone", None, {}], "rtt_ms": [1, 2, 3, 4]}
    for device in (pair.gateway_a, pair.gateway_b, second):
        kept = owned_rows(role="wan.gateway", device_id=device.pk, columns=columns)
        assert kept == {"link": ["fiber", None], "rtt_ms": [1, 3]}


def test_a_rejected_event_is_audited_once_however_often_it_comes(network):
    for _ in range(3):
        agent_reports("stolen", "wan.link_failed", link="fiber")
        send("stolen", "wan.gateway", "wan.link_drained", {})
    entries = AuditEntry.objects.filter(action="inventory.event_rejected", subject="stolen").order_by("pk")
    assert [entry.after["reason"] for entry in entries] == [
        "link 'fiber' does not belong to the device, or no longer exists",
        "only the portal sends this event",
    ]


def test_only_a_plugin_leaves_the_owner_open(network, monkeypatch):
    assert [name for manifest in registry().manifests for name in manifest.unchecked] == []
    plugin = AppManifest(name="disks", title="Disks", events={"disks.full": EventType("Full", "{subject}")})
    assert plugin.unchecked == ["disks.full"]
    unchecked = replace(registry().events["wan.link_drained"], owner=None)
    monkeypatch.setitem(registry().events, "wan.link_drained", unchecked)
    send("stolen", "wan.gateway", "wan.link_drained", {"link": "fiber"})
    assert Event.objects.filter(type="wan.link_drained", subject="fiber").exists()
