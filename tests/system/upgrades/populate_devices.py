"""The part of ``populate.py`` for what agents keep on disk. Its imports also resolve to the recorded release."""

import shutil
import tempfile
import time
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

from apps.cluster.deployment_specs import connection_of, deployment_list, deployment_status
from apps.wan.agent.links.stall_profiles import StallProfiles
from apps.wan.agent.telemetry import reporter
from apps.wan.engine.silence_habit import SilenceHabit
from apps.wan.specs.gateway import gateway_spec
from django.conf import settings
from nfvportal.inventory.models import Device

from apps.chains.agent.fast.hosted import HostedFunction
from apps.chains.agent.shared.saved_tables import tables_save
from apps.chains.engine.packets.protocols import ACK, SYN
from apps.cluster.services.deployment_clients import client_issue
from apps.cluster.services.deployments import deployment_create
from apps.cluster.services.restores import snapshot_request
from apps.wan.formats.gateway_spec import parse_gateway_spec
from apps.wan.models import SitePair
from nfvportal.agent.capture_permission import captures_set
from nfvportal.agent.change_guard import ChangeGuard
from nfvportal.agent.desired import Desired, DesiredStore
from nfvportal.agent.files import read_json, replace_json
from nfvportal.agent.outbox import Outbox
from nfvportal.agent.portal_names import PortalNames
from nfvportal.agent.role_host import HostedContext
from nfvportal.agent.spool import Spool
from nfvportal.agent.telemetry import Telemetry
from nfvportal.sdk import Store
from tests.chains.engine.nfs.making import answer_to, packet
from tests.support.consensus import NAMES, Service
from tests.support.waiting import wait_until

ROLE = "wan.gateway"
QUIET = {"rtt_ms": 8, "jitter_ms": 1, "loss_ratio": 0, "rx_bps": 400, "tx_bps": 80}
BUSY = {"rtt_ms": 40, "jitter_ms": 5, "loss_ratio": 0.25, "rx_bps": 4000, "tx_bps": 160}


def summaries_of(gateway, start_s):
    """Return a spool with the gateway's summary of one minute of the link ``fiber``."""
    folder = settings.PATHS.agents / gateway.name
    spool = Spool(f"{start_s:016.0f}", folder / "summaries")
    telemetry = Telemetry(spool, has_summaries=True)
    context = HostedContext(gateway.name, ROLE, folder, Outbox(spool.boot_id), None, None, telemetry)
    now_s = start_s
    clock = SimpleNamespace(time=lambda: now_s, monotonic=lambda: now_s)
    with mock.patch.object(reporter, "time", clock), mock.patch.object(reporter.Reporter, "_each_minute"):
        source = reporter.Reporter(context)
        source.configure(
            [each.spec for each in parse_gateway_spec(gateway_spec(gateway))], counts_usage=False
        )
        for values in 9 * [QUIET] + 3 * [BUSY]:
            row = {"at_s": now_s, "link": "fiber", "interval_s": 5, "state": "up", **values}
            source.sample({name: [value] for name, value in row.items()})
            now_s += 5
        source.summarise()
    return spool


def add_outage_files(at_s):
    """Leave a summary and an event on ``gw-a`` that the portal has not received."""
    folder = settings.PATHS.agents / "gw-a"
    shutil.rmtree(folder / "summaries", ignore_errors=True)
    summaries_of(Device.objects.get(name="gw-a"), at_s).flush()
    outbox = Outbox("0123456789abcdef")
    outbox.restore(read_json(folder / "events.json", []))
    pair = SitePair.objects.get(gateway_a__name="gw-a")
    data = {"pair": pair.name, "links": ["fiber", "dsl", "lte"], "since_s": at_s, "direction": "rx"}
    outbox.add_event(ROLE, "wan.all_silent", data, at_s)
    replace_json(folder / "events.json", outbox.pending())


def add_learned_files():
    """Leave on ``gw-b`` a rolled back change, the portal's addresses, a stall profile, and a ban on captures."""
    folder = settings.PATHS.agents / "gw-b"
    wanted = DesiredStore(folder / "desired.json").load()[ROLE]
    guard = ChangeGuard(folder / "rollback.json", [ROLE], mock.Mock(), mock.Mock())
    guard.want(ROLE, wanted, Desired(wanted.revision - 1, {"pairs": []}))
    with mock.patch("nfvportal.agent.rollback.CUT_OFF_S", 0):
        for _ in range(2):
            guard.disconnected(responded_s=0)
            guard.connected()
    names = PortalNames("portal.test", None)
    names.restore(folder / "portal.json")
    names.remember(["192.0.2.10", "2001:db8::10"])
    profile = SilenceHabit(interval_s=0.01, patient_s=0.03, now_s=0)
    for _ in range(30):
        profile.add(0.2)
    StallProfiles(folder / ROLE).save({"lte": profile})
    captures_set(folder, is_allowed=False)


def add_connection_tables():
    """Save the tables of a NAT with one connection. Return a reply of its server, before and after translation."""
    params = {"inside": "10.0.0.0/8", "public": "203.0.113.5", "port_low": 2000, "port_high": 2099}
    nat = HostedFunction("nat", params, journal=0)
    at_us = time.time_ns() // 1000
    request = packet("10.0.0.7", "192.0.2.1", flags=SYN)
    assert nat.nf.process(request, at_us)
    assert nat.nf.process(answer_to(request, flags=SYN | ACK), at_us)
    assert nat.nf.process(packet("10.0.0.7", "192.0.2.1"), at_us)
    folder = settings.PATHS.agents / "dc-server-1/chains.server"
    folder.mkdir(parents=True)
    with (folder / "tables").open("wb") as file:
        tables_save(file, {"nat": nat.dump()})
    reply = answer_to(request, flags=ACK)
    translated = reply.copy()
    assert nat.nf.process(translated, at_us)
    assert translated.data != reply.data
    return {"params": params, "at_us": at_us, "reply": reply.data.hex(), "translated": translated.data.hex()}


def add_etcd_snapshot():
    """Run the cluster ``vault`` on real agents, and keep the snapshots of ``m1``. Return what a test needs."""
    with tempfile.TemporaryDirectory(prefix="nfvmembers-") as root:
        service = Service(Path(root))
        try:
            recorded = _snapshot_take(service)
        finally:
            service.close()
        snapshots = "m1/cluster.server/snapshots"
        shutil.copytree(Path(root, snapshots), settings.PATHS.agents / snapshots)
    return recorded


def _snapshot_take(service):
    def status():
        service.sync()
        return deployment_status(deployment_list().get(pk=deployment.pk))

    def snapshots():
        return {each.name for each in status().snapshots if each.device.name == "m1"}

    for name in NAMES:
        service.add_device(name)
    members = [{"device": Device.objects.get(name=name)} for name in NAMES]
    deployment = deployment_create(name="vault", members=members, actor=None)
    client = client_issue(deployment=deployment, name="app", prefix="app/", actor=None)
    wait_until(lambda: status().is_ready, "the cluster is ready", every_s=1)
    scheduled = wait_until(snapshots, "the first snapshot is taken", every_s=1)
    connection = connection_of(client)
    with Store(connection) as store:
        for number in range(3):
            store.put(f"app/blocklist/203.0.113.{number}", f"scanner {number}")
        store.delete("app/blocklist/203.0.113.0")
        store.put("app/site", "Lyon")
        store.put("app/site", "Besançon")
        store.put("app/lease", "held", ttl_s=3600)
        entries = store.items("app/")
    snapshot_request(deployment=deployment, actor=None)
    (snapshot,) = wait_until(lambda: snapshots() - scheduled, "the requested snapshot is taken", every_s=1)
    return {"snapshot": snapshot, "connection": connection, "entries": entries}
