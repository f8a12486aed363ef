"""Values as people type them."""

import pytest
from rest_framework import serializers

from apps.slices.formats.request import request_parse, single_matches
from apps.wan.reservations.engine.matches import parse_matches
from nfvportal.portal.config.services import config_diff
from nfvportal.portal.web.rest.strict import StrictSerializer
from tests.support.configuration import apply, exported
from tests.unit.wan.shop_lan import CAMERA, GUESTS, add, lan_of

OBJECTS = {
    "wan.networks": {"gateway": "shop-gw", **GUESTS},
    "wan.port_forwards": {"gateway": "shop-gw", **CAMERA, "target_port": None},
    "wan.zone_policies": {"name": "p"},
    "wan.lan_settings": {"gateway": "shop-gw"},
    "wan.site_pairs": {"name": "shop"},
}
BOOT = ["67=boot\\x64\\start.com"]
CASES = [
    ("wan.networks", "zone", "Internet only", "internet_only"),
    ("wan.networks", "address", "10.55.0.1 255.255.255.0", "10.55.0.1/24"),
    ("wan.networks", "lease_minutes", "12h", 720),
    ("wan.networks", "dhcp_options", BOOT, BOOT),
    ("wan.networks", "dhcp_options", ["# NTP", "42=10.0.0.1, 10.0.0.2"], ["42=10.0.0.1,10.0.0.2"]),
    ("wan.port_forwards", "protocol", "TCP", "tcp"),
    ("wan.port_forwards", "ports", "80, 443", "80,443"),
    (
        "wan.zone_policies",
        "rules",
        ["deny any to internet tcp:80,443"],
        ["deny any to internet tcp:80 tcp:443"],
    ),
    ("wan.zone_policies", "rules", ["# Mail", "deny any to any"], ["# Mail", "deny any to any"]),
    ("wan.lan_settings", "name_servers", ["10.20.0.53, 10.20.0.54"], ["10.20.0.53", "10.20.0.54"]),
    ("wan.site_pairs", "internet_inbound", "TCP:80,443 # web", ["tcp:80", "tcp:443"]),
    (
        "wan.site_pairs",
        "class_matches",
        ["voice=udp:5060, 5004-5010"],
        ["voice=udp:5060", "voice=udp:5004-5010"],
    ),
    ("wan.site_pairs", "tcp_bypass", ["22,23"], ["22", "23"]),
    ("wan.site_pairs", "hold_max_s", "2 min", 120),
]


@pytest.mark.slow
def test_a_file_takes_them(admin, subtests):
    for section, name, typed, stored in CASES:
        with subtests.test(name):
            (found,) = config_diff({section: [OBJECTS[section] | {name: typed}]}, actor="ci").changes
            assert found.after[name] == stored
    document = {"wan.zone_policies": [{"name": "p", "rules": ["deny network:gusets to internet"]}]}
    assert "has a network gusets" in config_diff(document, actor="ci").warnings[0]


def test_any_serializer_takes_them_and_leaves_free_text_alone():
    class Future(StrictSerializer):
        wait_s = serializers.IntegerField()
        kinds = serializers.ListField(child=serializers.ChoiceField([("a", "First"), ("b", "Second")]))
        ports = serializers.ListField(child=serializers.IntegerField())
        notes = serializers.ListField(child=serializers.CharField())

    notes = ["One, two", "# 3", "1,5"]
    typed = {"wait_s": "1 h", "kinds": "first, B", "ports": ["80,443"], "notes": notes}
    assert Future().run_validation(typed) == {
        "wait_s": 3600,
        "kinds": ["a", "b"],
        "ports": [80, 443],
        "notes": notes,
    }


@pytest.mark.slow
def test_port_lists_and_dhcp_options_reach_the_gateway(admin):
    add(admin, "port-forwards", **CAMERA | {"ports": "80,5000-5010", "target_port": None})
    assert [each.ports for each in lan_of().forwards] == ["80", "5000-5010"]
    assert "camera" in str(add(admin, "port-forwards", 400, **CAMERA | {"name": "other", "ports": "5005"}))
    add(admin, "networks", **GUESTS, dhcp_options=BOOT)
    assert list(lan_of().networks[1].dhcp.options) == BOOT


def test_slices_and_reservations_take_lists_of_ports():
    request = {
        "name": "s",
        "source": "a",
        "destination": "b",
        "template": "broadband",
        "matches": [{"destination_ports": "80, 443"}],
    }
    assert single_matches(request_parse(request, {})) == [
        {"destination_ports": "80"},
        {"destination_ports": "443"},
    ]
    assert [each.remote_ports for each in parse_matches("", [{"remote_ports": "80,443"}])] == ["80", "443"]


def test_blank_lines_and_several_servers_of_a_domain_are_ordinary_input(admin):
    settings = {"gateway": "shop-gw", "forwarded_domains": ["corp.example.com=10.20.0.53,10.20.0.54", ""]}
    policy = {"name": "spaced", "rules": ["deny any to internet tcp:25", "", " ", "deny any to any tcp:23"]}
    apply({"wan.lan_settings": [settings], "wan.zone_policies": [policy]})
    assert exported("wan.lan_settings")[0]["forwarded_domains"] == [
        "corp.example.com=10.20.0.53",
        "corp.example.com=10.20.0.54",
    ]
    assert len(exported("wan.zone_policies")[0]["rules"]) == 2
