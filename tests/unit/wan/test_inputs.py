"""Empty values, separators and long lists in a site's LAN settings, and the names of IPv6 hosts."""

import time

import pytest

from apps.wan.lan.portal.models import LanNetwork, ZonePolicy
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs import values
from nfvportal.portal.web.rest import typed
from tests.support.configuration import apply, assert_no_change
from tests.unit.wan.shop_lan import CAMERA, GUESTS, MAC, add, post, samples
from tests.unit.wan.shop_lan import admin as admin


def calls_of(monkeypatch, module, name) -> list:
    calls, function = [], getattr(module, name)
    monkeypatch.setattr(module, name, lambda *given: calls.append(given) or function(*given))
    return calls


def test_a_file_may_write_none_as_empty_text_and_empty_text_as_null(admin):
    network = {**GUESTS, "gateway": "shop-gw", "interface": "lan1", "vlan": "", "address6": None}
    policy = {"name": "mail", "rules": ["deny any to any tcp/25"]}
    document = {"wan.networks": [network], "wan.zone_policies": [policy]}
    apply(document)
    assert LanNetwork.objects.values_list("vlan", "address6").get(name="guests") == (None, "")
    assert ZonePolicy.objects.get().rules == ["deny any to any tcp:25"]
    assert_no_change(document)


def test_an_empty_value_does_not_open_a_forward_to_everyone(admin):
    add(admin, "port-forwards", 400, **CAMERA, sources=None)


def test_long_lists_are_refused_before_their_items_are_read(admin, monkeypatch):
    calls = calls_of(monkeypatch, typed, "list_items")
    assert "4000" in post(admin, "zone-policies", 400, name="p", rules=["deny any to any"] * 100_000).text
    assert "32" in str(add(admin, "port-forwards", 400, **CAMERA, sources=["192.0.2.1"] * 100_000))
    assert not calls


def test_too_many_ports_are_refused_at_the_limit(monkeypatch):
    calls = calls_of(monkeypatch, values, "parse_port_range")
    with pytest.raises(InvalidInputError, match="at most 8"):
        values.parse_port_ranges("ports", list(range(1, 60_000)), 8)
    assert len(calls) == 9


def test_ipv6_traffic_has_the_name_of_its_host(admin):
    samples(leases=[[MAC, "10.11.1.130", "till", 43_000]])
    samples(host_mac=MAC, host_address="fd00:11::7", seen_at_s=time.time())
    samples(interval_s=5, hosts=[["fd00:11::7", 500, 1], ["fd00:11::8", 5, 1]], destinations=[])
    status = admin.get("/api/v1/wan/lan-status/?gateway=shop-gw").json()
    for kind in ("live_hosts", "day_hosts"):
        assert [each["name"] for each in status[kind]] == ["till", ""]
