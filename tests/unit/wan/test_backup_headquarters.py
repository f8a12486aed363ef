"""A backup headquarters starts with the settings of the first."""

import pytest

from apps.wan.pairs.portal.branches import Uplink, branch_add
from apps.wan.pairs.portal.headquarters import headquarters_add
from apps.wan.pairs.portal.services import OWN_FIELDS, pair_save
from tests.unit.wan.branches import device_make

pytestmark = pytest.mark.django_db
REMOTE = ["10.20.0.0/24"]


def backup_of_a_proxied_pair(**interfaces):
    hub = device_make("hq", "hq-gw", "wan.gateway", wan0=["203.0.113.2/30"], lan0=["10.20.0.1/24"])
    uplinks = [Uplink(hub.interfaces.get(name="wan0"), 20_000_000, over="eth1")]
    first, _ = branch_add(
        name="b1",
        headquarters=hub,
        networks=["10.1.1.0/24"],
        remote_networks=REMOTE,
        uplinks=uplinks,
        actor=None,
    )
    first.gateway_a.interfaces.create(name="lan9", addresses=["10.1.1.1/24"])
    first.has_tcp_proxy = True
    first = pair_save(pair=first, actor=None)
    other = device_make("dc2", "dc2-gw", "wan.gateway", wan0=["203.0.113.6/30"], **interfaces)
    endpoint = other.interfaces.get(name="wan0")
    return first, headquarters_add(first=first, endpoint=endpoint, remote_prefixes=REMOTE, actor=None)


def test_a_backup_gets_the_tcp_proxy_and_the_other_settings():
    first, backup = backup_of_a_proxied_pair(lan0=["10.20.0.2/24"])
    differing = {name for name in OWN_FIELDS if getattr(first, name) != getattr(backup, name)}
    assert differing == {"name", "gateway_b", "headquarters_rank"}


def test_a_backup_without_an_address_for_the_proxy_is_added_without_it():
    _, backup = backup_of_a_proxied_pair()
    assert not backup.has_tcp_proxy
