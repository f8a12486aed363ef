"""Static routes, further public addresses and the uplinks of networks, in the portal."""

import pytest

from apps.wan.formats.lan_spec import Exit, StaticRoute
from nfvportal.portal.inventory.models import Interface
from tests.support.form_pages import FormPage
from tests.unit.wan.shop_lan import (
    CAMERA,
    add,
    all_applied,
    branch_add,
    change,
    device,
    lan_of,
    pairs_of,
    post,
    refusal,
    state_report,
)
from tests.unit.wan.shop_lan import admin as admin

LAB = {"prefix": "10.77.0.0/24", "via": "10.11.1.2"}
SECOND = {"address": "198.51.100.10", "uplink": "wan1"}


def test_a_route_stays_at_its_site_until_it_is_offered(admin):
    branch_add(admin, "depot", 12)
    post(admin, "gateway-routing", 201, gateway="hq-gw", connects_branches=True)

    def reached():
        return "10.77.0.0/24" in pairs_of("hq-gw")["shop"].lan_prefixes, "10.77.0.0/24" in pairs_of(
            "depot-gw"
        )["depot"].remote_prefixes

    path = f"static-routes/{add(admin, 'static-routes', **LAB)['id']}"
    assert (lan_of().routes, reached()) == ((StaticRoute(**LAB),), (False, False))
    add(admin, "port-forwards", **CAMERA | {"target": "10.77.0.7"})
    assert [each.target for each in lan_of().forwards] == ["10.77.0.7"]
    change(admin, path, is_offered=True)
    assert reached() == (True, True)
    taken = {"gateway": "depot-gw", "prefix": "10.77.0.0/25", "via": "10.12.1.2", "is_offered": True}
    assert "overlaps 10.77.0.0/24 of another site" in refusal(admin, "static-routes", **taken)
    change(admin, path, 204, "delete")
    assert (lan_of().routes, lan_of().forwards, reached()) == ((), (), (False, False))


@pytest.mark.parametrize(
    ("changed", "words"),
    [
        ({"prefix": "0.0.0.0/0"}, "prefix: must be /8 or longer"),
        ({"prefix": "10.11.1.128/25"}, "prefix: is part of the gateway's own network"),
        ({"prefix": "10.77.0.1/24"}, "prefix: must be an IPv4 prefix"),
        ({"prefix": "10.77.0.0"}, "prefix: needs its length, like 10.77.0.0/24"),
        ({"via": "10.11.1.255"}, "via: must not be the first or last address"),
        ({"via": "10.99.0.1"}, "via: must be another machine in a network of this site"),
        ({"via": "10.11.1.1"}, "via: must be another machine"),
        ({"via": "fd00::1"}, "via: must be an IPv4 address"),
    ],
)
def test_a_route_that_cannot_work_is_refused(admin, changed, words):
    assert words in refusal(admin, "static-routes", **LAB | changed)


def test_addresses_and_routes_are_checked_against_what_the_uplinks_report(admin):
    Interface.objects.filter(device__name="shop-gw", name="wan1").update(
        reported_addresses=["198.51.100.2/28"]
    )
    assert "is in the network 198.51.100.0/28 of wan1" in refusal(
        admin, "public-addresses", **SECOND | {"uplink": "wan2"}
    )
    for address in ("198.51.100.2", "198.51.100.15"):
        assert "the first or last of" in refusal(admin, "public-addresses", **SECOND | {"address": address})
    assert "own network 198.51.100.0/28" in refusal(
        admin, "static-routes", **LAB | {"prefix": "198.51.100.0/28"}
    )


@pytest.mark.parametrize("length", [31, 32])
def test_the_gateways_address_on_a_point_to_point_line_is_no_further_address(admin, length):
    Interface.objects.filter(device__name="shop-gw", name="wan1").update(
        reported_addresses=[f"198.51.100.2/{length}"]
    )
    assert "must not be the gateway's address" in refusal(
        admin, "public-addresses", **SECOND | {"address": "198.51.100.2"}
    )


def test_a_published_host_is_listed_needs_a_reservation_and_fails_with_its_line(admin):
    form = FormPage(admin, "/wan/gateways/shop-gw/addresses/add/")
    assert (
        "may give 10.11.1.200 to another host"
        in form.send(**SECOND, host="10.11.1.200", open_ports="tcp:25").text
    )
    form.confirm()
    assert (
        "198.51.100.10 tcp:25 10.11.1.200"
        in FormPage(admin, f"{device().site.get_absolute_url()}security/").text
    )
    all_applied()
    installed = [{"name": "198.51.100.10", "problem": ""}]
    for state in ("up", "down"):
        providers = [{"uplink": "wan1", "state": state, "is_active": True, "has_route": True}]
        state_report(pairs=[], public_addresses=installed, forwards=installed, providers=providers)
        assert (
            admin.get("/api/v1/wan/lan-status/?gateway=shop-gw").json()["public_addresses"][0]["state"]
            == state
        )


def test_the_preview_names_rules_that_cannot_work(admin):
    add(admin, "static-routes", **LAB)
    add(admin, "public-addresses", **SECOND, host="10.11.1.25")
    rules = [
        "deny 10.77.0.0/24 to network:lan",
        "deny internet to 198.51.100.10 tcp:25",
        "deny any to internet",
        "allow network:lan to internet",
    ]
    form = FormPage(admin, "/wan/gateways/shop-gw/policies/add/")
    preview = form.send(rules="\n".join(rules)).text
    assert "Rule 1 at shop-gw: Not enforced: both ends are in or behind the network lan" in preview
    assert (
        "Rule 2 at shop-gw: No effect: rules see a packet after NAT, so name the address 10.11.1.25"
        in preview
    )
    assert "Rule 4 at shop-gw: Never matches: rule 3" in preview
    assert "needs its kind, like network:guests" in form.send(rules="deny guests to internet").errors


def test_one_to_one_nat_opens_no_port_by_itself(admin):
    row = add(admin, "public-addresses", **SECOND, host="10.11.1.25")
    assert (lan_of().exits, lan_of().forwards) == ((Exit("10.11.1.25/32", "wan1", "198.51.100.10"),), ())
    change(admin, f"public-addresses/{row['id']}", open_ports="TCP 25, 587 udp")
    assert [(each.protocol, each.ports, each.address) for each in lan_of().forwards] == [
        (protocol, ports, "198.51.100.10")
        for protocol, ports in (("tcp", "25"), ("tcp", "587"), ("udp", "1-65535"))
    ]
    assert "without 1:1 NAT" in refusal(admin, "port-forwards", **CAMERA, only_on="198.51.100.10")


def test_a_port_is_free_on_each_address_and_uplink(admin):
    row = add(admin, "public-addresses", **SECOND)
    for name, only_on in (("a", "wan1"), ("b", "wan2"), ("c", "198.51.100.10")):
        add(admin, "port-forwards", **CAMERA | {"name": name, "only_on": only_on})
    assert [(each.uplink, each.address) for each in lan_of().forwards] == [
        ("wan1", ""),
        ("wan2", ""),
        ("", "198.51.100.10"),
    ]
    for only_on, owner in (("", "a"), ("wan2", "b"), ("198.51.100.10", "c")):
        assert f"for port forward {owner}" in refusal(admin, "port-forwards", **CAMERA, only_on=only_on)
    assert "only_on: must be empty" in refusal(
        admin, "port-forwards", **CAMERA, only_on="wan1", via="headquarters"
    )
    assert "the port forward c uses" in change(admin, f"public-addresses/{row['id']}", 400, "delete")


def test_a_network_keeps_its_exit_through_a_rename(admin):
    add(admin, "public-addresses", **SECOND)
    for item in ("lan=wan9", "guests=wan1", "lan"):
        assert refusal(admin, "lan-settings", exits=[item]).startswith("exits: ")
    add(admin, "lan-settings", exits=["lan = 198.51.100.10"])
    pk = admin.get("/api/v1/wan/networks/").json()["results"][0]["id"]
    FormPage(admin, f"/wan/gateways/shop-gw/networks/{pk}/").save(name="staff")
    assert lan_of().exits == (Exit("10.11.1.0/24", "wan1", "198.51.100.10"),)


@pytest.mark.parametrize(
    ("changed", "words"),
    [
        ({"uplink": "lan0"}, "uplink: 'lan0' must be an uplink (wan1, wan2)"),
        ({"address": "10.11.1.9"}, "address: is in the site's network"),
        ({"address": "2001:db8::1"}, "address: must be an IPv4 address"),
        ({"host": "10.99.0.1"}, "host: must be in a network of this site"),
        ({"open_ports": "tcp:25"}, "open_ports: needs a host"),
    ],
)
def test_an_address_that_cannot_work_is_refused(admin, changed, words):
    assert words in refusal(admin, "public-addresses", **SECOND | changed)
