"""Suricata's ``home_net`` in a server's spec covers the site's own addresses."""

from ipaddress import ip_address, ip_network

import pytest

from apps.chains.home_networks import summarised
from apps.chains.seeds import catalogue_seed
from apps.chains.services.setting_alarms import settings_check
from nfvportal.portal.fleet.reported_interfaces import interface_reports_store
from nfvportal.portal.inventory.models import Device, Interface
from tests.support.chains import PARAMS, box_make, deployed, runnable, servers_report
from tests.support.configuration import apply
from tests.support.devices import desired_spec

GATEWAY = "shop-gw"
LAN = {"gateway": GATEWAY, "name": "lan"}
PRIVATE = ["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "fc00::/7"]


@pytest.fixture(autouse=True)
def catalogue(admin):
    catalogue_seed()


def attach(name, roles=("chains.classifier", "chains.server")):
    Device.objects.filter(name=name).update(roles=["wan.gateway", *roles], status="online")
    Interface.objects.get_or_create(device=Device.objects.get(name=name), name="lan0")
    apply({"chains.attachment_points": [{"device": name, "lan_interface": "lan0", "mode": "routed"}]})


def inspect(name):
    servers_report("suricata_ips", "nat")
    deployed(runnable("ips", ("suricata_ips",), attachment=name))


def added(server):
    (nf,) = (one for one in desired_spec(server, "chains.server")["nfs"] if one["type"] == "suricata_ips")
    return set(nf["params"]["home_net"]) - set(PRIVATE)


def report(*addresses):
    columns = {"name": ["lan0"], "mac": [""], "addresses": [list(addresses)]}
    interface_reports_store([(Device.objects.get(name=GATEWAY).pk, columns)])


def test_it_follows_networks_delegated_prefixes_and_nats():
    attach(GATEWAY)
    Interface.objects.filter(device__name=GATEWAY, name="lan0").update(
        addresses=["10.11.1.1/24"], is_learned=False
    )
    inspect(GATEWAY)
    assert added(GATEWAY) == set()
    apply({"wan.networks": [LAN | {"address": "100.64.1.1/24", "address6": "2001:db8:1::1/64"}]})
    assert added(GATEWAY) == {"100.64.1.0/24", "2001:db8:1::/64"}
    apply({"wan.networks": [LAN | {"address": "10.11.1.1/24", "address6": ""}]})
    for delegated in ("2001:db8:a::", "2001:db8:b::"):
        report("10.11.1.1/24", f"{delegated}1/64")
        assert added(GATEWAY) == {f"{delegated}/64"}
    deployed(runnable("out", ("nat",), attachment=GATEWAY, match={"src": "10.11.1.0/25"}))
    assert added(GATEWAY) == {"2001:db8:b::/64", f"{PARAMS['nat']['public']}/32"}


def test_a_headquarters_covers_its_branches_but_no_default_route():
    attach("hq-gw")
    inspect("hq-gw")
    pair = {"name": "shop", "remote_prefixes": ["198.18.0.0/24", "::/0"]}
    apply({"wan.networks": [LAN | {"address6": "2001:db8:1::1/64"}], "wan.site_pairs": [pair]})
    assert added("hq-gw") == {"2001:db8:1::/64", "198.18.0.0/24"}


@pytest.mark.long
def test_a_separate_server_follows_too():
    attach(GATEWAY, ["chains.classifier"])
    gateway = Device.objects.get(name=GATEWAY)
    server = Device.objects.create(name="nfs", site=gateway.site, roles=["chains.server"], status="online")
    for number, device in enumerate((gateway, server)):
        Interface.objects.create(device=device, name="fabric", mac=f"02:00:00:00:00:0{number}")
    inspect(GATEWAY)
    apply({"wan.networks": [LAN | {"address6": "2001:db8:1::1/64"}]})
    settings_check()
    assert added("nfs") == {"2001:db8:1::/64"}


def test_a_transparent_attachment_point_covers_what_it_cannot_know():
    box = box_make("box", mode="transparent")
    Interface.objects.create(device=box, name="mgmt", addresses=["198.18.0.9/24"])
    Interface.objects.create(device=box, name="up", addresses=["203.0.113.9/24"], router="203.0.113.1")
    inspect("box")
    assert added("box") == {"198.18.0.0/24", "203.0.113.9/32", "100.64.0.0/10", "2000::/3"}


@pytest.mark.parametrize(
    ("listed", "expected"),
    [(["10.11.1.0/25"], {"10.11.1.0/25"}), ([*PRIVATE, "192.0.2.7"], {"192.0.2.7/32", "2001:db8:1::/64"})],
)
def test_only_a_narrowed_list_stays_as_it_is(monkeypatch, listed, expected):
    monkeypatch.setitem(PARAMS, "suricata_ips", {"home_net": listed})
    attach(GATEWAY)
    apply({"wan.networks": [LAN | {"address6": "2001:db8:1::1/64"}]})
    inspect(GATEWAY)
    assert added(GATEWAY) == expected


def test_a_long_list_is_summarised_without_losing_an_address():
    prefixes = [each for n in range(0, 250, 2) for each in (f"198.18.{n}.0/24", f"2001:db8:{n}::/64")]
    summary = [ip_network(each) for each in summarised(prefixes, 100)]
    assert len(summary) <= 100
    assert all(any(ip_address(each.partition("/")[0]) in one for one in summary) for each in prefixes)
