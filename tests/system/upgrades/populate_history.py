"""The part of ``populate.py`` for the tables of 0.11.0. Its imports also resolve to the recorded release."""

import time
from datetime import timedelta

from apps.wan.models.history import PeerLoss, ToolRun
from apps.wan.services.gateway_load import load_ingest
from apps.wan.services.lan_hosts import host_reports_ingest
from apps.wan.services.minutes import minutes_pack
from django.utils import timezone
from nfvportal.config.services import config_apply
from nfvportal.inventory.models import Device
from nfvportal.inventory.sessions import Delivery
from nfvportal.inventory.summaries import summaries_queue, summaries_store
from populate_devices import summaries_of

from apps.chains.engine.appliances import IMPLEMENTATIONS
from apps.chains.engine.nfs.shipped import shipped_types
from apps.chains.models import Chain, ChainMinute
from apps.wan.models import SitePair
from tests.support.chains import deployed, runnable, servers_report

APPLIANCES = [
    {"name": "wall-1", "nf_type": "wall", "device": "dc-server-1", "lan_interface": "fw-lan",
     "wan_interface": "fw-wan"},
    {"name": "router-1", "kind": "router", "device": "dc-server-2", "lan_interface": "rt-lan",
     "wan_interface": "rt-wan", "probe": "tcp", "probe_source": "10.1.0.9", "probe_destination": "192.0.2.9",
     "probe_port": 443, "probe_gateway": "10.1.0.1"},
]  # fmt: skip


def columns_of(row):
    return {name: [value] for name, value in row.items()}


def add_appliances():
    """Add two appliances, one of them in a deployed chain."""
    servers_report(*shipped_types(), *IMPLEMENTATIONS)
    config_apply({"chains.appliances": APPLIANCES}, actor="ci")
    fields = {"replan": "off", "attachment": "dc-classifier", "priority": 5}
    deployed(runnable("stored-wall", ("firewall", "wall"), **fields))


def add_changes():
    """Change a site twice, so that the last change has values to revert to."""
    config_apply({"sites": [{"name": "plant", "title": "Plant", "tags": ["east"]}]}, actor="ci")
    config_apply({"sites": [{"name": "plant", "title": "Besançon", "tags": ["east", "pilot"]}]}, actor="ci")


def add_summaries(start):
    """Add three minutes of the link ``fiber``: one packed, one not yet packed, and one still in the inbox."""
    gateway = Device.objects.get(name="gw-a")

    def queue(minute):
        frames = summaries_of(gateway, start.timestamp() + 60 * minute).take()
        summaries_queue([Delivery(gateway.pk, gateway.name, frames, 0)])

    queue(0)
    assert summaries_store()
    minutes_pack(timezone.now())
    queue(1)
    assert summaries_store()
    queue(2)


def add_timeline(start):
    """Add what the timeline of the site ``plant`` shows; return the paths to record."""
    pair = SitePair.objects.get(name="plant")
    gateway = pair.gateway_a
    start_s = start.timestamp()
    host = "10.101.20.11"
    reports = [
        {"host_mac": "02:00:00:00:20:11", "host_address": host, "seen_at_s": time.time()},
        {"since_s": start_s, "is_upload": True, "busy_host": host, "size_bytes": 300_000_000},
        {"at_s": start_s, "rule_key": "0123abcd", "hit_count": 4},
        {"first_at_s": start_s, "at_s": start_s + 20, "source": host, "destination": "10.101.30.7",
         "denied_by": "Internet only", "service": "tcp:554", "hit_count": 3},
    ]  # fmt: skip
    host_reports_ingest([(gateway.pk, columns_of(row)) for row in reports])
    load = {"cpu_percent": [12, 97], "memory_percent": [40, 41], "queue_drop_count": [0, 250]}
    load_ingest([(gateway.pk, {"since_s": [start_s, start_s + 60], **load})])
    outage = {"began_at": start + timedelta(minutes=5), "ended_at": start + timedelta(minutes=8)}
    PeerLoss.objects.create(pair=pair, pair_name=pair.name, site=gateway.site, is_branch=True, **outage)
    chain = Chain.objects.get(name="stored-wall")
    counts = {"packet_count": 6000, "lost_count": 600, "latency_us_p99": 900}
    ChainMinute.objects.create(chain=chain, site=gateway.site, minute=start, **counts)
    speed = {"arguments": {"link": "plant-dsl"}, "result": {"download_bps": 48e6, "upload_bps": 9e6}}
    ToolRun.objects.create(gateway=gateway, tool="speed", state="done", created_by="olga", **speed)
    return [f"inventory/sites/{gateway.site_id}/timeline/?since={start_s:.0f}&until={start_s + 3600:.0f}"]
