"""The firewall of a gateway in the portal: its spec, what it keeps of deleted site pairs, and its page."""

import pytest

from apps.wan.gateway.portal.specs import gateway_spec
from apps.wan.lan.portal.models import LanSettings
from apps.wan.lan.portal.services import lan_save
from apps.wan.pairs.portal.branches import Uplink, branch_add
from apps.wan.pairs.portal.services import pairs_delete
from apps.wan.routing.portal.models import GatewayRouting
from apps.wan.routing.portal.services import routing_save
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.config.services import config_apply
from nfvportal.portal.inventory.models import DeviceMark
from tests.unit.wan.branches import headquarters_make, pair_fields_save

pytestmark = pytest.mark.django_db
REMOTE = "198.18.0.0/24"


@pytest.fixture
def hub():
    return headquarters_make()


def add(hub, name, *networks):
    uplinks = [Uplink(hub.interfaces.get(name="wan0"), 10**8, over=f"eth{at}") for at in (1, 2)]
    fields = {"networks": list(networks), "remote_networks": [REMOTE], "uplinks": uplinks}
    return branch_add(name=name, headquarters=hub, actor="test", **fields)[0]


def change(pair, **fields):
    return pair_fields_save(entity=pair, fields=fields, actor="test")


def firewall(gateway):
    return gateway_spec(gateway).get("firewall", {})


def test_a_new_branch_closes_ssh_and_a_headquarters_keeps_its_ports(hub):
    pair = add(hub, "lyon", "10.1.1.0/24")
    assert firewall(pair.gateway_a) == {"closes_ports": True}
    assert firewall(hub) == {"served_prefixes": [REMOTE]}
    change(pair, internet_allows_ssh=True, internet_inbound=["192.0.2.0/24"])
    assert firewall(pair.gateway_a)["inbound"] == ["192.0.2.0/24", "tcp:22"]
    change(pair, internet_access="unmanaged")
    assert firewall(pair.gateway_a) == {"inbound": ["192.0.2.0/24"]}


def test_any_gateway_has_exceptions_of_its_own(hub, admin_client):
    assert "The firewall starts with" in admin_client.get(f"/sites/{hub.site_id}/security/").text
    add(hub, "lyon", "10.1.1.0/24")
    row = LanSettings(gateway=hub)
    with pytest.raises(InvalidInputError, match=r"inbound_exceptions.*like tcp:443"):
        lan_save(row=row, fields={"inbound_exceptions": ["dscp:46"]}, actor="test")
    lan_save(row=row, fields={"inbound_exceptions": ["2001:DB8::/32", "TCP:2222"]}, actor="test")
    assert firewall(hub)["inbound"] == ["2001:db8::/32", "tcp:2222"]
    page = admin_client.get(f"/sites/{hub.site_id}/security/").text
    assert "2001:db8::/32" in page
    assert "own ports are not filtered" in page
    assert f"{hub} is not connected to the portal" in page


@pytest.mark.parametrize(
    ("mode", "left"), [("local", "local"), ("off", "off"), ("headquarters", "off"), ("unmanaged", None)]
)
@pytest.mark.long(unless=["local"])
def test_the_firewall_outlives_the_last_site_pair(hub, admin_client, mode, left):
    pair = change(add(hub, "lyon", "10.1.1.0/24"), internet_access=mode, internet_inbound=["tcp:2222"])
    before = firewall(pair.gateway_a)
    pairs_delete(pairs=[pair], actor="test")
    assert firewall(pair.gateway_a) == before | {
        "former_uplinks": ["eth1", "eth2"],
        "former_subnets": ["10.1.1.0/24"],
        "rejected_prefixes": [REMOTE],
    }
    assert firewall(hub) == {"former_uplinks": ["wan0"], "rejected_prefixes": ["10.1.1.0/24"]}
    assert gateway_spec(pair.gateway_a).get("internet", {}).get("mode") == left
    assert "tcp:2222" in admin_client.get(f"/sites/{pair.gateway_a.site_id}/security/").text


def test_a_headquarters_keeps_the_former_networks_of_branches_off_its_providers(hub):
    def rejected(*exceptions):
        row = LanSettings.objects.filter(gateway=hub).first() or LanSettings(gateway=hub)
        lan_save(row=row, fields={"inbound_exceptions": list(exceptions)}, actor="test")
        return firewall(hub).get("rejected_prefixes")

    pair = add(hub, "lyon", "10.1.1.0/24")
    change(pair, virtual_subnets=[{"index": 1, "prefix": "10.1.2.0/24", "is_default": True}])
    assert rejected() == rejected("0.0.0.0/0") == ["10.1.1.0/24"]
    assert rejected("10.1.0.0/23") is None
    add(hub, "nice", "10.1.1.0/24")
    assert rejected() is None


def test_the_uplink_of_a_removed_link_stays_closed(hub):
    pair = add(hub, "lyon", "10.1.1.0/24")
    change(pair, links=[pair.links.get(link__name="lyon-eth1").link])
    assert firewall(pair.gateway_a) == {"closes_ports": True, "former_uplinks": ["eth2"]}


def test_branches_are_kept_apart_until_they_are_connected(hub):
    def rejected():
        return [firewall(each.gateway_a).get("rejected_prefixes") for each in (managed, unmanaged)]

    def marked():
        found = set(DeviceMark.objects.values_list("device_id", flat=True))
        DeviceMark.objects.all().delete()
        return [each.gateway_a_id in found for each in (managed, unmanaged)]

    managed = add(hub, "lyon", "10.1.1.0/24")
    unmanaged = change(add(hub, "nice", "10.2.1.0/24"), internet_access="unmanaged")
    assert firewall(hub)["separates_branches"]
    marked()
    third = add(hub, "metz", "10.3.1.0/24", "2001:db8:3::/64")
    assert rejected() == [["2001:db8:3::/64"], ["10.1.1.0/24", "10.3.1.0/24", "2001:db8:3::/64"]]
    assert marked() == [True, True]
    pairs_delete(pairs=[third], actor="test")
    assert (rejected(), marked()) == ([None, ["10.1.1.0/24"]], [True, True])
    add(hub, "lille", "10.4.1.0/24")
    assert marked() == [False, True], "a managed branch rejects all private addresses anyway"

    routing_save(routing=GatewayRouting(gateway=hub), fields={"connects_branches": True}, actor="test")
    assert "separates_branches" not in firewall(hub)
    assert rejected() == [None, None]


def test_a_change_warns_of_the_connections_that_the_firewall_ends(hub):
    def warnings(section, **fields):
        return config_apply({section: [{"gateway": hub.name, **fields}]}, actor="test").warnings

    assert not warnings("wan.gateway_routing", connects_branches=True)
    assert not warnings("wan.gateway_routing", public_addresses=["hq.example.com"])
    (warning,) = warnings("wan.gateway_routing", connects_branches=False)
    assert warning == f"Open connections between the branches of {hub} end."

    assert not warnings("wan.lan_settings", inbound_exceptions=["192.0.2.0/25", "198.51.100.0/24", "tcp:22"])
    assert not warnings("wan.lan_settings", domain="hq.test")
    (warning,) = warnings("wan.lan_settings", inbound_exceptions=["192.0.2.0/24"])
    assert "from 198.51.100.0/24;" in warning
