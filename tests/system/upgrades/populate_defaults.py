"""The part of ``populate.py`` for 0.12.0: a branch with that release's defaults, and the portal's settings.

Its imports also resolve to the recorded release.
"""

import json
import sys

from apps.wan.models.history import MeasuredRate
from django.conf import settings
from django.utils import timezone
from offline_gateway import NAME, offline_gateway

from apps.chains.engine.appliances import IMPLEMENTATIONS
from apps.chains.engine.nfs.shipped import shipped_types
from apps.chains.models import Chain, ChainDrop
from apps.wan.models import WanLink
from nfvportal.agent.desired import Desired, DesiredStore
from nfvportal.agent.service import Service
from nfvportal.agent.uninstall import settings_record
from nfvportal.portal.config.services import config_apply
from nfvportal.portal.inventory.desired_states import devices_reconcile
from nfvportal.portal.inventory.models import Device
from tests.support.chains import deployed, servers_report

SETTINGS = {"log_level": "WARNING", "host_history_days": 3, "alarm_delays": ["wan.link_down=5"]}
NFS = [
    {"name": "firewall", "type": "firewall",
     "params": {"default": "deny", "rules": [{"action": "deny", "services": "tcp:23"}, {"src": "10.102.0.0/16"}]}},
    {"name": "filter", "type": "url_filter", "params": {"blocked": ["games.example"]}},
    {"name": "limit", "type": "rate_limiter", "params": {"rate_bps": 10_000_000}},
    {"name": "count", "type": "monitor"},
]  # fmt: skip
BRANCH = {
    "sites": [{"name": "kiosk"}],
    "devices": [
        {"name": NAME, "site": "kiosk", "kind": "gateway",
         "roles": ["wan.gateway", "chains.classifier", "chains.server"]},
    ],
    "interfaces": [{"device": NAME, "name": "wan0", "addresses": ["192.168.3.2/24"], "router": "192.168.3.1"}],
    "links": [
        {"name": "kiosk-dsl", "kind": "wan", "a": f"{NAME}:wan0", "b": "central-gw:wan0",
         "capacity_bps": "50 Mbit/s", "tunnel_port": "auto"},
    ],
    "wan.site_pairs": [
        {"name": "kiosk", "gateway_a": NAME, "gateway_b": "central-gw", "links": ["kiosk-dsl"],
         "virtual_subnets": ["10.102.1.0/24"], "remote_prefixes": ["10.20.0.0/24"], "internet_access": "local",
         "internet_targets": ["192.0.2.53"]},
    ],
    "wan.networks": [
        {"gateway": NAME, "name": "lan", "interface": "lan0", "address": "10.102.1.1/24",
         "address6": "fd00:102:1::1/64"},
        {"gateway": NAME, "name": "guests", "interface": "lan1", "address": "10.102.20.1/24", "zone": "internet_only"},
    ],
    "wan.lan_settings": [{"gateway": NAME, "blocked_hosts": ["02:00:00:00:01:66"]}],
    "chains.attachment_points": [{"device": NAME, "mode": "routed", "lan_interface": "lan0"}],
    "chains.chains": [{"name": "stored-defaults", "attachment": NAME, "rate_pps": 500, "replan": "off", "nfs": NFS}],
}  # fmt: skip


def add_branch_with_defaults():
    """Add the branch ``kiosk`` from a file, deploy its chain, and let its agent write its files."""
    config_apply(BRANCH, actor="ci")
    servers_report(*shipped_types(), *IMPLEMENTATIONS)
    chain = deployed(Chain.objects.get(name="stored-defaults")).chain
    devices_reconcile()
    gateway, now = Device.objects.get(name=NAME), timezone.now()
    drop = {"nf": "firewall", "source": "10.102.1.10", "destination": "192.0.2.9", "service": "tcp:23"}
    ChainDrop.objects.create(chain=chain, site=gateway.site, at=now, packet_count=3, **drop)
    link = WanLink.objects.get(link__name="kiosk-dsl")
    MeasuredRate.objects.create(wan_link=link, at=now, up_bps=9_000_000, down_bps=48_000_000)
    folder = settings.PATHS.agents / NAME
    folder.mkdir()
    settings_record(Service(folder))
    states = {state.role: Desired(state.revision, state.spec) for state in gateway.desired_states.all()}
    DesiredStore(folder / "desired.json").save(states)
    with offline_gateway(folder):
        Device.objects.filter(name=NAME).update(agent_version="0.12.0")
    for path in folder.rglob("*.json"):  # a device's folders, not the recording machine's
        text = path.read_text().replace(str(folder), "/opt/nfvportal-agent/state")
        path.write_text(text.replace(sys.prefix, "/opt/nfvportal-agent/venv"))
    (settings.PATHS.state / "settings.json").write_text(json.dumps(SETTINGS, indent=1))
