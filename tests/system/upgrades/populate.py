"""Add rows to every app of an earlier release, and record its REST responses. Run by ``make.py``.

Every import here, ``tests.support`` included, resolves to that release, not to today's code.
"""

import asyncio
import io
import json
import sys
import time
from datetime import timedelta
from importlib.util import find_spec
from pathlib import Path

import django

import tests

django.setup()
# Since 0.12.0, the helpers of unit tests are one folder deeper.
tests.__path__.append(str(Path(tests.__path__[0], "unit")))

from django.contrib.auth.models import Group, User  # noqa: E402
from django.test import Client  # noqa: E402
from django.utils import timezone  # noqa: E402
from nfvportal.inventory.models import Device  # noqa: E402

HAS_SHARED_ALARMS = find_spec("nfvportal.alarms") is not None
HAS_SLICES = find_spec("apps.slices") is not None
HAS_LAN = find_spec("apps.wan.services.lan") is not None
HAS_SUMMARIES = find_spec("nfvportal.agent.spool") is not None
HAS_MEASURED_RATES = find_spec("apps.wan.migrations.0034_links_together") is not None
PASSWORD = "password of olga"
LISTS = (
    "tokens", "audit", "events", "jobs", "inventory/sites", "inventory/devices", "inventory/interfaces",
    "inventory/links", "chains/nf-types", "chains/chains", "chains/plans", "chains/placements", "chains/deployments",
    "chains/alarms", "mptcp/connections", "mptcp/subflows", "mptcp/captures", "mptcp/alarms", "mptcp/domains",
    "mptcp/verdicts", "mptcp/subscriptions", "mptcp/changes", "mptcp/sensors", "mptcp/collectors", "wan/site-pairs",
    "wan/links", "wan/virtual-subnets", "wan/map-epochs", "wan/failovers", "alarms", "notices/recipients",
    "cluster/clusters", "cluster/deployments", "cluster/clients", "automation/rules", "automation/matches",
    "interfaces/runs", "chains/attachment-points", "netbox/sources", "notifications/maintenance-windows",
    "slices/slices", "wan/bgp-neighbours", "wan/gateway-routing", "wan/networks", "wan/dhcp-reservations",
    "wan/port-forwards", "wan/zone-policies", "wan/lan-settings", "wan/standbys", "wan/failover-tests",
    "chains/rule-sets", "chains/rule-set-versions", "chains/signature-overrides", "chains/appliances",
    "config/changes", "wan/firewall-log", "wan/lan-hosts", "wan/tool-runs",
)  # fmt: skip
DETAILS = {
    "chains/chains": "name",
    "chains/plans": "id",
    "chains/placements": "id",
    "mptcp/connections": "id",
}


def post(client, path, data=None):
    response = client.post(f"/api/v1/{path}", data or {})
    assert response.status_code < 300, (path, response.content)
    return response.json()


def post_json(client, path, data):
    response = client.post(f"/api/v1/{path}", data, content_type="application/json")
    assert response.status_code < 300, (path, response.content)


def add_chains():
    from apps.chains.services import alarms
    from apps.chains.services.placements import placement_ask_parse, placement_make
    from tests.support.chains import PARAMS, agent_event, deployed, fabric_make, runnable

    fabric_make()
    chain = runnable("stored-vpn", slo_p99_ms=20.0)
    deployed(chain)
    chain = deployed(chain).chain
    placement_make(ask=placement_ask_parse({"chains": [chain.name]}))
    write = agent_event("chains.undeclared_write", path=chain.path, nf="stored-vpn/monitor", field="ip_tos")
    alarms.undeclared_write_record(event=write)
    if not HAS_SHARED_ALARMS:
        now = timezone.now()
        for kind, age_min, is_over in (
            ("slo", 50, True),
            ("drift", 40, True),
            ("slo", 30, False),
            ("drift", 20, False),
        ):
            at = now - timedelta(minutes=age_min)
            message = f"{kind} alarm raised {age_min} minutes ago"
            row = alarms.alarm_raise(chain=chain, kind=kind, message=message, data={"p99_ms": age_min}, at=at)
            if is_over:
                alarms.alarm_clear(row, at + timedelta(minutes=5))
    return {"vpn_key": PARAMS["vpn"]["key"]}


def add_mptcp(client, user):
    from nfvportal.inventory.models import Interface
    from nfvportal.jobs.runner import run_job

    from apps.mptcp.models import AssociationDomain
    from apps.mptcp.services.collectors import collector_set
    from apps.mptcp.services.sensors import sensor_set, sensor_stop
    from apps.mptcp.services.verdicts import verdict_create
    from apps.mptcp.services.webhooks import subscription_create
    from tests.support.mptcp_rows import connections_make, gateway_make
    from tests.support.mptcp_scene import capture_of, whole

    gateway = gateway_make("lyon-gw", "lyon", ["mptcp.sensor", "mptcp.enforcer", "mptcp.collector"])
    Interface.objects.create(device=gateway, name="lan0")
    sensor_set(device=gateway, interface="lan0", sampling_ratio=0.5)
    sensor_stop(device=gateway)
    collector_set(device=gateway, user=user, exporters=["192.0.2.1", "192.0.2.2"], sflow_port=6344)
    domain = AssociationDomain.objects.get(site=gateway.site)
    first, second = connections_make([*whole(1, data_count=6), *whole(2, data_count=6)], domain)
    verdict_create(connection=first, reason="exfiltration", expires_in_s=3600, is_forced=True, user=user)
    add_mptcp_alarms(client, domain, first, second)
    upload = io.BytesIO(capture_of(whole(3, data_count=6)))
    upload.name = "upload.pcap"
    run_job(post(client, "mptcp/captures/", {"file": upload})["job"])
    subscription, secret = subscription_create(url="http://127.0.0.1:9/hook", kinds=[], after=None, user=user)
    subscription.is_active = False  # tests that start a portal on this data must not send anything
    subscription.save(update_fields=["is_active"])
    return {"webhook_secret": secret}


def add_mptcp_alarms(client, domain, first, second):
    from apps.mptcp.services import alarms

    if HAS_SHARED_ALARMS:
        from apps.mptcp.engine.answers.values import AlarmKind, Change, ChangeKind
    else:
        from apps.mptcp.engine.values import AlarmKind, Change, ChangeKind
    raised = (
        ("key_change", first, True),
        ("key_change", first, False),
        ("join_flood", first, False),
        ("join_flood", second, False),
        ("join_flood", None, True),
        ("duplicate_add_addr", second, True),
        ("false_merge_suspected", second, False),
    )
    for number, (kind, connection, is_acknowledged) in enumerate(raised):
        change = Change(
            ChangeKind.ALARM, time.time() - 30 + number, 0, alarm=AlarmKind(kind), words=f"{kind} {number}"
        )
        if HAS_SHARED_ALARMS:
            alarms.attack_report(domain=domain, connection=connection, change=change)
            continue
        row = alarms.alarm_raise(domain=domain, connection=connection, change=change)
        if is_acknowledged:
            post(client, f"mptcp/alarms/{row.pk}/acknowledge/")


def add_wan(client):
    from apps.wan.models import FailoverEvent

    failover = FailoverEvent.objects.exclude(restored_at=None).earliest("detected_at")
    original = failover.pk
    failover.pk = None
    failover.save()  # a second one, which stays unacknowledged
    if not HAS_SHARED_ALARMS:
        post(client, f"wan/failovers/{original}/acknowledge/")


def add_since_shared_alarms(user):
    """Add what came after a82d4e8: clusters, recipients, and alarms that are acknowledged or closed."""
    from nfvportal.alarms.models import Alarm
    from nfvportal.alarms.services import alarm_take, alarms_clear_where
    from nfvportal.inventory.desired_states import devices_reconcile
    from nfvportal.notices.models import Recipient
    from nfvportal.notices.services import recipient_save

    from apps.cluster.models import Cluster
    from apps.cluster.services.clusters import cluster_save

    secrets = {"cluster_password": "password of etcd", "recipient_address": "http://127.0.0.1:9/alarms"}
    cluster = Cluster(name="control", endpoints=["http://127.0.0.1:9"], user="monitor")
    cluster_save(cluster=cluster, secrets={"password": secrets["cluster_password"]}, actor=user)
    recipient = Recipient(
        name="noc",
        address=secrets["recipient_address"],
        service="webhook",
        address_shown="127.0.0.1",
        is_active=False,
    )
    recipient_save(recipient=recipient, sites=[], actor=user)
    alarm_take(alarm=Alarm.objects.get(kind="mptcp.key_change"), user=user)
    alarms_clear_where(kind="mptcp.join_flood")
    devices_reconcile()
    return secrets


def add_configuration():
    """Add the objects that came with 0.2.0 to 0.7.0 and that a configuration file can hold."""
    from nfvportal.config.services import config_apply

    secrets = {
        "bgp_password": "password-of-the-router",
        "netbox_token": "0123456789abcdef" * 2 + "01234567",
        "recipient_secret": "signing key of the recipient",
    }
    members = [{"device": f"store-{number}", "address": f"10.77.0.{number}"} for number in (1, 2, 3)]
    roles = ["cluster.server", "cluster.member"]
    document = {
        "secrets": {name.upper(): value for name, value in secrets.items()},
        "sites": [{"name": "plant"}, {"name": "central"}],
        "devices": [
            {"name": "plant-gw", "site": "plant", "kind": "gateway", "roles": ["wan.gateway"]},
            {"name": "central-gw", "site": "central", "kind": "gateway", "roles": ["wan.gateway"]},
            {"name": "plant-box", "site": "plant", "kind": "server", "roles": ["chains.classifier", "chains.server"]},
            *({"name": row["device"], "site": "central", "kind": "controller", "roles": roles} for row in members),
        ],
        "interfaces": [
            {"device": "plant-gw", "name": "lan0", "addresses": ["10.101.1.1/24"]},
            {"device": "plant-gw", "name": "wan0", "addresses": ["192.168.2.2/24"], "router": "192.168.2.1"},
            {"device": "central-gw", "name": "lan0", "addresses": ["10.20.0.1/24"]},
            {"device": "central-gw", "name": "wan0", "addresses": ["172.31.0.1/24"]},
            *({"device": row["device"], "name": "eth0", "addresses": [f"{row['address']}/24"]} for row in members),
        ],
        "links": [
            {"name": "plant-dsl", "kind": "wan", "a": "plant-gw:wan0", "b": "central-gw:wan0",
             "capacity_bps": "50 Mbit/s", "tunnel_port": "auto"},
        ],
        "recipients": [{"name": "noc", "secret": {"env": "RECIPIENT_SECRET"}}],
        "maintenance_windows": [
            {"reason": "New router", "site": "plant", "starts_at": "2046-03-02T22:00:00Z",
             "ends_at": "2046-03-03T02:00:00Z"},
        ],
        "netbox_sources": [{"name": "netbox", "url": "http://127.0.0.1:9", "token": {"env": "NETBOX_TOKEN"}}],
        "users": [{"name": "plant-support", "role": "operator", "sites": ["plant"]}],
        "wan.site_pairs": [
            {"name": "plant", "gateway_a": "plant-gw", "gateway_b": "central-gw", "links": ["plant-dsl"],
             "virtual_subnets": ["10.101.1.0/24"], "remote_prefixes": ["10.20.0.0/24"], "has_disjoint_paths": True,
             "internet_access": "local", "internet_targets": ["192.0.2.53"], "internet_inbound": ["tcp:2222"]},
        ],
        "wan.gateway_routing": [
            {"gateway": "central-gw", "connects_branches": True, "public_addresses": ["203.0.113.2"]},
        ],
        "wan.bgp_neighbours": [
            {"gateway": "central-gw", "address": "10.20.0.254", "remote_as": 65001, "local_as": 65000,
             "password": {"env": "BGP_PASSWORD"}},
        ],
        "chains.attachment_points": [
            {"device": "plant-box", "mode": "transparent", "lan_interface": "lan0", "wan_interface": "wan0"},
        ],
        "chains.chains": [{"name": "stored-vpn", "attachment": "dc-classifier"}],
        "cluster.deployments": [
            {"name": "shared", "members": members},
            {"name": "assisted", "backend": "raft", "members": members},
        ],
        "cluster.clients": [
            {"cluster": "shared", "name": "firewalls", "prefix": "blocklist/", "allows_nfs": True},
            {"cluster": "assisted", "name": "script"},
        ],
    }  # fmt: skip
    config_apply(document, actor="ci")
    return secrets


def add_slices_and_automation(client, user):
    """Add a slice with its reservation, a drained link, and a rule that has run."""
    from nfvportal.inventory.desired_states import devices_reconcile

    from apps.slices.models import Slice
    from tests.slices.network import advance, request, settle
    from tests.support.automation import deliver, publish, rule_make
    from tests.support.interfaces import act

    measure_links()
    post_json(client, "slices/slices/", request(1, mbps=5))
    advance()
    assert settle() == {"s1": "active"}, list(Slice.objects.values())
    night = {"start_time": "22:00", "end_time": "05:00", "time_zone": "Europe/Paris"}
    post_json(client, "slices/slices/", request(2, mbps=1, window=night))
    act("wan.drain_link", user, link="lte", reason="Provider maintenance")
    rule_make(user, undo_after_s=3600)
    publish("plant-gw")
    assert deliver() == ["succeeded"]
    devices_reconcile()


def add_since_summaries():
    """Add what came with 0.11.0; return further entries of ``recorded.json``, and further paths to record."""
    from nfvportal.inventory.desired_states import devices_reconcile
    from nfvportal.servers.models import Server
    from populate_devices import add_connection_tables, add_etcd_snapshot, add_learned_files, add_outage_files
    from populate_history import add_appliances, add_changes, add_summaries, add_timeline

    start = timezone.now().replace(minute=0, second=0, microsecond=0) - timedelta(hours=3)
    add_appliances()
    add_summaries(start)
    add_outage_files(start.timestamp() + 180)
    add_learned_files()
    paths = add_timeline(start)
    etcd = add_etcd_snapshot()
    nat = add_connection_tables()
    add_changes()
    devices_reconcile()
    Server.objects.update(host_name="portal", state_dir="/var/lib/nfvportal")  # not the recording machine's
    return {"etcd": etcd, "nat": nat, "summaries_since_s": start.timestamp()}, paths


def measure_links():
    """The lab has stopped, and a slice is admitted only on links with a recent measurement."""
    from apps.wan.models import LinkLatest, LinkState

    LinkLatest.objects.update(at=timezone.now(), loss_ratio=0)
    LinkState.objects.update(state="up")
    Device.objects.filter(name__in=["gw-a", "gw-b"]).update(status="online")


async def map_write(folder):
    """Leave the log of a one-member replicated map, with a snapshot and later entries; return the map's content."""
    from apps.cluster.agent.raft.client import MapClient
    from apps.cluster.agent.raft.node import RaftNode

    name, key = "127.0.0.1:47500", bytes(32)
    node = RaftNode(name, folder, key, (name,), compact_every=8)
    async with asyncio.timeout(60), MapClient([name], key) as client:
        for number in range(6):
            await client.write(f"blocklist/203.0.113.{number}", f"scanner {number}")
        await client.write("site", "Besançon")
        await client.write("blocklist/203.0.113.0", None)
        await client.write("lease", "held", ttl_s=1_000_000)
        await client.write("site", "not written", if_version=0)
        values = await client.read_prefix("")
    assert node.disk.state.snapshot.index
    assert node.disk.state.entries
    node.close()
    return values


def responses_of(client, further_paths):
    responses = {}

    def get(path):
        response = client.get(f"/api/v1/{path}")
        if response.status_code != 404:
            assert response.status_code == 200, (path, response.content)
            responses[path] = response.json()
        return responses.get(path)

    for name in LISTS:
        listed = get(f"{name}/")
        for row in listed["results"] if name in DETAILS else ():
            get(f"{name}/{row[DETAILS[name]]}/")
    for pk in Device.objects.values_list("pk", flat=True):
        get(f"inventory/devices/{pk}/desired-states/")
    for path in further_paths:
        assert get(path), path
    return responses


def main():
    from nfvportal.accounts.services import api_token_create

    user = User.objects.create_user("olga", password=PASSWORD)
    user.groups.add(Group.objects.get(name="admin"))
    secrets = {
        "password": PASSWORD,
        "api_token": api_token_create(user=user, name="ci", days=365, can_write=True)[1],
    }
    client = Client(headers={"host": "localhost"})
    client.force_login(user)
    secrets |= add_chains() | add_mptcp(client, user)
    add_wan(client)
    if HAS_SHARED_ALARMS:
        secrets |= add_since_shared_alarms(user)
    recorded, further_paths = {}, []
    if HAS_SLICES:
        recorded["map"] = asyncio.run(map_write(Path(sys.argv[1]).with_name("map")))
        secrets |= add_configuration()
        if HAS_LAN:
            from populate_sites import add_lan, add_rule_set, add_wan_history

            further_paths = add_wan_history() + add_lan(user)
            add_rule_set(user)
        if HAS_SUMMARIES:
            entries, paths = add_since_summaries()
            recorded |= entries
            further_paths += paths
        if HAS_MEASURED_RATES:
            from populate_defaults import add_branch_with_defaults

            add_branch_with_defaults()
        add_slices_and_automation(client, user)
    recorded |= {"at_s": time.time(), "secrets": secrets, "responses": responses_of(client, further_paths)}
    Path(sys.argv[1]).write_text(json.dumps(recorded, indent=1))


if __name__ == "__main__":
    main()
