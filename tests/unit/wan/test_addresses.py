"""Static routes, further public addresses and the uplinks of networks, in the portal."""

import pytest

from apps.wan.formats.lan_spec import Exit, StaticRoute
from tests.support.form_pages import FormPage
from tests.unit.wan.shop_lan import CAMERA, add, branch_add, change, lan_of, pairs_of, post
from tests.unit.wan.shop_lan import admin as admin

LAB = {"prefix": "10.77.0.0/24", "via": "10.11.1.2"}
SECOND = {"address": "198.51.100.10", "uplink": "wan1"}


def refusal(client, table, **body):
    (error,) = add(client, table, 400, **body)["errors"]
    return f"{error['field']}: {error['limit']}"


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
        ({"via": "10.99.0.1"}, "via: must be another machine in a network of this site"),
        ({"via": "10.11.1.1"}, "via: must be another machine"),
        ({"via": "fd00::1"}, "via: must be an IPv4 address"),
    ],
)
def test_a_route_that_cannot_work_is_refused(admin, changed, words):
    assert words in refusal(admin, "static-routes", **LAB | changed)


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
