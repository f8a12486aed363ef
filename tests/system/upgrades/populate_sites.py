"""The part of ``populate.py`` for what came with 0.8.0 to 0.10.0. Its imports also resolve to the recorded release."""

import time
from datetime import timedelta

from apps.wan.services import lan_reports
from apps.wan.services.headquarters import headquarters_add
from apps.wan.services.standbys import standby_add
from django.db import connection
from django.utils import timezone
from nfvportal.config.services import config_apply
from nfvportal.inventory.models import Device

from apps.chains.formats.rule_set_file import read_rule_set
from apps.chains.models import RuleSet
from apps.chains.services.rule_sets import version_store
from apps.wan.models import ClassMonth, Drill, FailoverEvent, SitePair, Standby, WanLink
from tests.wan.branches import device_make

try:
    from apps.wan.services.minutes import hours_roll_up
except ModuleNotFoundError:  # 5dd0176
    from apps.wan.services.samples import hours_roll_up

GATEWAY = {"gateway": "plant-gw"}
LAN = {
    "wan.networks": [
        {**GATEWAY, "name": "guests", "interface": "lan0", "vlan": 20, "zone": "internet_only",
         "address": "10.101.20.1/24", "address6": "fd00:101:20::1/64", "dhcp_range": "10.101.20.10-10.101.20.99",
         "lease_minutes": 60, "dhcp_options": ["ntp-server=10.20.0.5"]},
        {**GATEWAY, "name": "cameras", "interface": "lan1", "address": "10.101.30.1/24", "zone": "isolated"},
    ],
    "wan.dhcp_reservations": [{**GATEWAY, "mac": "02:00:00:00:30:07", "address": "10.101.30.7", "name": "camera"}],
    "wan.port_forwards": [
        {**GATEWAY, "name": "camera", "ports": "8443", "target": "10.101.30.7", "target_port": 443,
         "sources": ["192.0.2.0/24"]},
    ],
    "wan.zone_policies": [{"name": "plants", "rules": ["allow site:central to network:cameras tcp:554 # video"]}],
    "wan.lan_settings": [
        {**GATEWAY, "zone_policy": "plants", "domain": "plant.test", "forwarded_domains": ["corp.test=10.20.0.53"]},
    ],
    "wan.site_pairs": [{"name": "plant", "internet_fallback": True}],
}  # fmt: skip
# Two hours on each link, in which every value varies.
MINUTES = """
INSERT INTO wan_linkminute
    (wan_link_id, minute, rtt_ms_avg, rtt_ms_max, loss_ratio_avg, rx_bps_avg, tx_bps_avg, sample_count)
SELECT id, %s + step * interval '1 minute', 10 * id + step, 20 * id + step, step / 1e4, 1e4 * step, 2e3 * step, 60
FROM wan_wanlink, generate_series(0, 119) step
"""


def add_lan(user):
    """Add a site's LAN with a lease and usage, a standby gateway and a second headquarters; return paths to record."""
    config_apply(LAN, actor="ci")
    gateway, now = Device.objects.get(name="plant-gw"), {"at_s": [time.time()]}
    lease = ["02:00:00:00:20:11", "10.101.20.11", "laptop", 3600]
    leases = {**now, "leases": [[lease]]}
    talkers = {"hosts": [[["10.101.20.11", 9000, 800]]], "destinations": [[["192.0.2.80", 9000, 800]]]}
    usage = {**now, "interval_s": [10], **talkers}
    if hasattr(lan_reports, "site_reports_ingest"):
        lan_reports.site_reports_ingest([(gateway.pk, leases), (gateway.pk, usage)])
    else:  # 5dd0176
        lan_reports.leases_ingest(device_id=gateway.pk, columns=leases)
        lan_reports.usage_ingest(device_id=gateway.pk, columns=usage)
    standby_add(standby=Standby(gateway=gateway, addresses=["lan0=10.101.1.1/24"]), actor=user)
    end = device_make("reserve", "reserve-gw", "wan.gateway", wan0=["203.0.113.6/30"]).interfaces.get()
    first = SitePair.objects.get(name="plant")
    headquarters_add(first=first, endpoint=end, remote_prefixes=["10.20.0.0/24"], actor=user)
    return ["wan/lan-status/?gateway=plant-gw"]


def add_wan_history():
    """Add history to the previous month, whose report no longer changes; return the paths that show it."""
    this_month = timezone.now().replace(day=1, hour=0, minute=0, second=0, microsecond=0)
    start = this_month - timedelta(hours=2)
    old = {"name": "plant-isdn", "kind": "wan", "a": "plant-gw:wan0", "b": "central-gw:wan0"}
    links = [{**old, "capacity_bps": "2 Mbit/s", "tunnel_port": "auto"}]
    pairs = [{"name": "plant", "links": ["plant-dsl", "plant-isdn"]}]
    config_apply({"links": links, "wan.site_pairs": pairs}, actor="ci")
    with connection.cursor() as cursor:
        cursor.execute(MINUTES, [start])
    hours_roll_up(start)
    failover = FailoverEvent.objects.exclude(restored_at=None).earliest("detected_at")
    for link in WanLink.objects.filter(link__name__in=["fiber", "plant-isdn"]):
        failover.pk, failover.wan_link = None, link
        failover.last_heard_at = failover.detected_at = start + timedelta(minutes=link.pk)
        failover.restored_at = start + timedelta(minutes=10)
        failover.save()
        month = start.replace(day=1, hour=0)
        ClassMonth.objects.create(
            link_number=link.pk, month=month, name="voice", rx_bytes=7000, tx_bytes=5000
        )
        Drill.objects.create(wan_link=link, starts_at=start, duration_s=30, state="over", actor="olga")
    config_apply({"wan.site_pairs": [{"name": "plant", "links": ["plant-dsl"]}]}, actor="ci")
    series = (("fiber", "1m"), ("fiber", "1h"), ("plant-isdn", "1h"))
    return [
        f"wan/report/?month={start:%Y-%m}",
        *(f"wan/samples/?link={name}&resolution={step}&since={start.timestamp()}" for name, step in series),
    ]


def add_rule_set(user):
    overrides = [{"sid": 1000001, "action": "disabled", "chain": "*", "note": "false alerts"}]
    config_apply(
        {"chains.rule_sets": [{"name": "local"}], "chains.signature_overrides": overrides}, actor="ci"
    )
    rules = read_rule_set(b'alert tcp any any -> any 23 (msg:"Telnet"; sid:1000001;)\n', "local.rules")
    RuleSet.objects.update(current=version_store(RuleSet.objects.get(), rules, "local.rules", user))
