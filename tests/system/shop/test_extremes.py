"""No accepted value cuts a branch off for good. Branch 2 has one uplink, which also carries its way to the portal.

``make test-long`` tries all cases. Otherwise ``NFV_TEST_SEED`` selects a few.
"""

import os
import random
from contextlib import ExitStack

import pytest
from django.db import models

from apps.wan.lan.portal.models import LanNetwork, LanSettings, PortForward, ZonePolicy
from apps.wan.pairs.portal.models import SitePair
from apps.wan.qos.engine.traffic_classes import SWITCHES
from nfvportal.portal.inventory.models import TUNNEL_PORTS, Link
from tests.bed.internet import HOSTS, OTHER_BRANCH, SHOP, WEB
from tests.bed.network import PORTAL_ADDRESS, ip
from tests.bed.traffic import seen_as
from tests.support.examples import repetitions
from tests.support.waiting import wait_until

GATEWAY, ALL, PORTAL = "b2-gw", "0.0.0.0/0", f"{PORTAL_ADDRESS}/32"
ROWS = {
    Link: ("inventory/links", {"name": "b2-wan1"}),
    SitePair: ("wan/site-pairs", {"name": "b2"}),
    ZonePolicy: ("wan/zone-policies", {"name": "extreme"}),
    LanNetwork: ("wan/networks", {"gateway": GATEWAY, "name": "extreme"}),
    LanSettings: ("wan/lan-settings", {"gateway": GATEWAY}),
    PortForward: ("wan/port-forwards", {"gateway": GATEWAY, "name": "extreme"}),
}
ADDED = {
    ZonePolicy: {},
    LanNetwork: {"interface": "spare", "address": "10.12.9.1/24"},
    LanSettings: {"zone_policy": "extreme"},
    PortForward: {"ports": "8443", "target": HOSTS["b2"]},
}


def many(pattern, count):
    return [pattern.format(number) for number in range(count)]


# The longest list, and the ones that match the most. Numbers take their limits from the models.
VALUES = {
    "cost_per_gb": ["0", "999999.9999"],
    "tunnel_port": [TUNNEL_PORTS[-1]],  # branch 1 has the lowest
    "remote_prefixes": [[], [ALL], [PORTAL], ["0.0.0.0/1", "128.0.0.0/1"], many("10.30.{}.0/24", 256)],
    "tcp_bypass": [[ALL], many("10.30.{}.0/24", 256)],
    "traffic_classes": [[], list(SWITCHES)],
    "class_matches": [[f"backup={ALL}"], ["backup=tcp:1-65535"], many("voice=10.30.{}.0/24", 64)],
    "class_avoids": [[f"{name}=b2-wan1" for name in ("voice", "backup", "other")]],
    "class_limits": [["other=1ms"], many("voice=1{}ms", 64)],
    "name_servers": [many("10.20.0.10{}", 6)],
    "internet_classes": [[f"{name}={mode}" for name in SWITCHES] for mode in ("off", "headquarters")],
    "internet_targets": [many("192.0.2.10{}", 4)],
    "internet_inbound": [[ALL], many("tcp:1{}", 64)],
    "rules": [["deny any to gateway", "deny any to any"], many("deny any to internet tcp:1{}", 2000)],
    "dhcp_options": [[f"{number}=text:{'x' * 100}" for number in range(223, 255)]],
    "forwarded_domains": [many("d{}.test=10.20.0.53", 32)],
    "connection_helpers": [["ftp", "tftp", "sip", "pptp"]],
    "blocked_hosts": [many("02:00:00:00:ff:{:02x}", 256)],
    "exits": [["extreme=wan1"]],
    "inbound_exceptions": [[ALL], many("tcp:1{}", 64)],
    "sources": [[ALL], many("10.30.{}.0/24", 32)],
}


def cases():
    kinds = (models.IntegerField, models.FloatField, models.DecimalField, models.JSONField)
    for model in ROWS:
        for field in model._meta.fields:
            if isinstance(field, kinds) and field.editable and not field.primary_key:
                values = VALUES.get(field.name) or [each.limit_value for each in field.validators]
                assert values, f"add the extremes of {field}"
                for number, value in enumerate(values):
                    yield pytest.param(model, field.name, value, id=f"{model.__name__}-{field.name}-{number}")


def selected():
    """The lowest bandwidth comes first, and always runs."""
    first, *others = cases()
    chance = random.Random(int(os.environ.get("NFV_TEST_SEED", "1")))
    return [first, *chance.sample(others, repetitions(3, long=len(others)))]


@pytest.fixture(scope="module")
def branch(file_bed):
    operator = file_bed.operator
    ip(GATEWAY, "link add spare type veth peer name spare-peer")
    operator.change_pair("b2", traffic_classes=["voice", "backup"])
    with ExitStack() as rows:
        for model, fields in ADDED.items():
            table, key = ROWS[model]
            rows.enter_context(operator.created(table, **key | fields))
        yield


@pytest.mark.parametrize(("model", "field", "value"), selected())
@pytest.mark.long(unless=["capacity_bps"])
def test_the_agent_applies_the_correction(operator, branch, model, field, value):
    table, key = ROWS[model]
    before = operator.row(table, key)
    # The initial hold-down may not exceed the maximum.
    fields = (
        {"hold_base_s": min(value, 600), "hold_max_s": value} if field.startswith("hold_") else {field: value}
    )
    operator.change(table, key, **fields)
    try:
        operator.wait(
            lambda: "applying" not in str(operator.role_states(operator.device_id(GATEWAY))),
            "the value has arrived",
        )
        seen_as(OTHER_BRANCH, SHOP.internet, WEB)  # traffic uses up a shaper's tokens
    finally:
        operator.change(table, key, **{name: before[name] for name in fields})
    operator.wait_applied(GATEWAY)
    wait_until(
        lambda: seen_as(OTHER_BRANCH, SHOP.headquarters_host, HOSTS["hq"]), "the tunnel works", every_s=0.1
    )
    wait_until(lambda: seen_as(OTHER_BRANCH, SHOP.internet, WEB), "break-out works", every_s=0.1)
