"""Agents accept the spec of each combination that the portal accepts. Without gateways, a step of the walk is cheap."""

import random

import pytest
from django.contrib.auth.models import User

from apps.wan.formats.gateway_spec import parse_gateway_spec, parse_settings
from apps.wan.gateway.portal.specs import gateway_specs
from nfvportal.portal.config.services import config_apply
from nfvportal.portal.inventory.models import Device
from tests.support.examples import repetitions
from tests.system.walk.document import document, with_secrets
from tests.system.walk.state import BACKUP, BACKUP_ADDRESS, FIRST, SITES, ports, uplink_ends
from tests.system.walk.steps import draw_jump

pytestmark = [pytest.mark.django_db, pytest.mark.slow]
UPLINKS = {(site, n): uplink_ends(site, n)[0] for site in SITES for n in ports(site)}
INVENTORY = {
    "sites": [{"name": site, "time_zone": "UTC"} for site in (*SITES, BACKUP)],
    "interfaces": [
        {"device": site, "name": f"wan{n}", "addresses": [f"{address}/30"]}
        for (site, n), address in (UPLINKS | {(BACKUP, 1): BACKUP_ADDRESS}).items()
    ],
}


def accepted_pairs(values):
    User.objects.get_or_create(username="admin")
    sections = with_secrets(document(FIRST | values | {"b2.standby": False})).items()
    file = {name: rows for name, rows in sections if not name.startswith(("chains.", "slices."))}
    config_apply(INVENTORY | file, actor="ci", prune=True, force=True)
    pairs = []
    for spec in filter(None, gateway_specs(list(Device.objects.all()))):
        parse_settings(spec)
        pairs += parse_gateway_spec(spec)
    assert [(pair.name, pair.problem, pair.error) for pair in pairs if pair.problem or pair.error] == [], (
        values
    )
    return {pair.name: pair.spec for pair in pairs}


def test_ipv6_on_a_guest_network_alone_follows_the_default_of_ipv4():
    values = {
        "b2.a": FIRST["b2.a"] | {"ipv6": False},
        "b2.b": {"subnet": 4, "zone": "isolated", "ipv6": True},
    }
    pair = accepted_pairs(values)["b2"]
    links = {each.prefix: pair.home[each.index] for each in pair.virtual_subnets}
    assert links["fd00:12:4::/64"] == links["10.12.1.0/24"] == "b2-wan1"


@pytest.mark.parametrize("seed", range(repetitions(1, long=40)))
def test_random_files_one_after_the_other(seed):
    dice = random.Random(seed)
    for _ in range(3):
        values = draw_jump(dice, 80)["set"]
        paired = {site for site in ("b1", "b2") if not values.get(f"{site}.deleted")}
        assert accepted_pairs(values).keys() & {"b1", "b2"} == paired
