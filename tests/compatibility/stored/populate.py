"""Add rows to every app of an earlier release, and record its REST responses. Run by ``make.py``.

Every import here, ``tests.support`` included, resolves to that release, not to today's code.
"""

import io
import json
import sys
import time
from datetime import timedelta
from importlib.util import find_spec
from pathlib import Path

import django

django.setup()

from django.contrib.auth.models import Group, User  # noqa: E402
from django.test import Client  # noqa: E402
from django.utils import timezone  # noqa: E402

from nfvportal.inventory.models import Device  # noqa: E402

HAS_SHARED_ALARMS = find_spec("nfvportal.alarms") is not None
PASSWORD = "password of olga"
LISTS = (
    "tokens", "audit", "events", "jobs", "inventory/sites", "inventory/devices", "inventory/interfaces",
    "inventory/links", "chains/nf-types", "chains/chains", "chains/plans", "chains/placements", "chains/deployments",
    "chains/alarms", "mptcp/connections", "mptcp/subflows", "mptcp/captures", "mptcp/alarms", "mptcp/domains",
    "mptcp/verdicts", "mptcp/subscriptions", "mptcp/changes", "mptcp/sensors", "mptcp/collectors", "wan/site-pairs",
    "wan/links", "wan/virtual-subnets", "wan/map-epochs", "wan/failovers", "alarms", "notices/recipients",
    "cluster/clusters",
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
    from apps.mptcp.models import AssociationDomain
    from apps.mptcp.services.collectors import collector_set
    from apps.mptcp.services.sensors import sensor_set, sensor_stop
    from apps.mptcp.services.verdicts import verdict_create
    from apps.mptcp.services.webhooks import subscription_create
    from nfvportal.inventory.models import Interface
    from nfvportal.jobs.runner import run_job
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
    from apps.cluster.models import Cluster
    from apps.cluster.services.clusters import cluster_save
    from nfvportal.alarms.models import Alarm
    from nfvportal.alarms.services import alarm_take, alarms_clear_where
    from nfvportal.inventory.desired_states import devices_reconcile
    from nfvportal.notices.models import Recipient
    from nfvportal.notices.services import recipient_save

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


def responses_of(client):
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
    recorded = {"at_s": time.time(), "secrets": secrets, "responses": responses_of(client)}
    Path(sys.argv[1]).write_text(json.dumps(recorded, indent=1))


if __name__ == "__main__":
    main()
