"""Rules and lists that name networks and services become the parameters that every agent takes."""

import pytest

from apps.chains.engine.nfs.registry import make_nf
from apps.chains.formats.definition import definition_parse, settings_check
from apps.chains.formats.named_params import SURICATA, networks_named, resolved_params
from apps.wan.zones.engine.rules import parse_rule
from nfvportal.common.errors import InvalidInputError

NETWORKS = {"guests": ["10.1.0.0/24", "fd00:1::/64"], "staff": ["10.2.0.0/24", "fd00:2::/64"]}


def expanded(**rule):
    params = resolved_params("firewall", {"rules": [rule]}, NETWORKS)
    make_nf("firewall", params)
    return params["rules"]


def test_plain_parameters_stay_unchanged():
    rules = [
        {"action": "deny", "src": "10.0.0.0/8", "dst": "fd00::/8", "proto": 47},
        {"dst_port": "20-23"},
        {},
    ]
    for implementation, params in (
        ("firewall", {"rules": rules, "default": "allow"}),
        ("firewall", {}),
        ("url_filter", {"blocked": ["example.com"]}),
        ("suricata_ips", {"rules": "# none"}),
        ("of_a_package", {"networks": ["guests"], "rules": [{"src": "network:guests"}]}),
    ):
        assert resolved_params(implementation, params, NETWORKS) == params
        assert networks_named(implementation, params) == set()


@pytest.mark.parametrize(
    ("services", "matches"),
    [
        ("", [{}]),
        ("tcp:80,443 udp:53", [{"proto": "tcp", "dst_port": [80, 443]}, {"proto": "udp", "dst_port": [53]}]),
        ("tcp:80 tcp", [{"proto": "tcp"}]),
        ("icmp", [{"proto": "icmp"}, {"proto": "icmpv6"}]),
        ("gre ip:89 any:20-23", [{"proto": "gre"}, {"proto": 89}, {"proto": "any", "dst_port": ["20-23"]}]),
    ],
)
def test_services_become_one_rule_for_each_protocol(services, matches):
    assert expanded(services=services, comment="Why") == matches


def test_names_become_pairs_of_one_ip_version():
    assert expanded(src="network:guests", dst="Network:Staff") == [
        {"src": "10.1.0.0/24", "dst": "10.2.0.0/24"},
        {"src": "fd00:1::/64", "dst": "fd00:2::/64"},
    ]
    assert expanded(src="network:guests", dst="192.0.2.1") == [{"src": "10.1.0.0/24", "dst": "192.0.2.1"}]
    assert len(expanded(src="any", dst="network:guests")) == 2
    assert expanded(src="network:cameras") == []
    rules = [{"src": "network:guests"}, {"dst": "network:Cameras"}]
    assert networks_named("firewall", {"rules": rules}) == {"guests", "cameras"}


def test_a_url_filter_gets_the_prefixes_of_its_networks():
    def resolved(names):
        return resolved_params("url_filter", {"networks": names}, NETWORKS)

    assert resolved(["guests", "cameras"]) == {"sources": NETWORKS["guests"]}
    assert resolved(["cameras"]) == {"sources": ["0.0.0.0/32"]}
    assert resolved([]) == {}


@pytest.mark.parametrize("implementation", SURICATA)
def test_suricata_passes_other_networks(implementation):
    typed = {"networks": ["guests", "part"], "rules": "# mine"}
    settings_check("nf", implementation, typed)
    params = resolved_params(implementation, typed, NETWORKS | {"part": ["10.1.0.128/25"]})
    settings_check("nf", implementation, params)
    others = "![10.1.0.0/24,fd00:1::/64] any"
    assert list(params) == ["rules"]
    assert params["rules"].startswith(f"# mine\n\npass ip {others} -> {others} (")


@pytest.mark.parametrize(
    ("rule", "key"),
    [
        ({"services": "443"}, "services"),
        ({"services": "tcp:70000"}, "services"),
        ({"services": "ip:256"}, "services"),
        ({"services": 443}, "services"),
        ({"services": "tcp", "proto": "udp"}, "services"),
        ({"src": "network:"}, "src"),
        ({"src": "network:guests", "dst": "example.com"}, "dst"),
        ({"comment": "x" * 201}, "comment"),
        ({"action": "drop"}, "action"),
        ({"colour": "red"}, "colour"),
    ],
)
def test_an_error_names_the_typed_rule(rule, key):
    first = {"src": "network:guests", "services": "tcp udp icmp"}
    with pytest.raises(InvalidInputError) as caught:
        settings_check("nfs[0]", "firewall", {"rules": [first, rule]})
    assert caught.value.field == f"nfs[0].params.rules[1].{key}"


@pytest.mark.parametrize("names", ["guests", ["two words"], [7], ["a"] * 17])
def test_malformed_networks_are_refused(names):
    with pytest.raises(InvalidInputError, match=r"nfs\[0\]\.params\.networks"):
        settings_check("nfs[0]", "url_filter", {"networks": names})


def test_rules_that_expand_beyond_the_limit_are_refused():
    with pytest.raises(InvalidInputError, match="counts for each protocol"):
        settings_check("nfs[0]", "firewall", {"rules": [{"services": "tcp udp"}] * 2049})


def test_a_rule_is_stored_as_typed():
    params = {"rules": [{"src": "network:guests", "services": "TCP/25, 587", "comment": "Deny"}]}
    nfs = [{"name": "fw", "type": "firewall", "params": params}]
    assert definition_parse({"name": "a", "rate_pps": 1, "nfs": nfs})["nfs"][0]["params"] == params


@pytest.mark.parametrize("text", ["tcp:25", "tcp/25", "TCP 25", "25/tcp", "tcp: 25", "tcp=25", "tcp-25"])
def test_zone_rules_and_firewall_rules_take_the_usual_separators(text):
    assert str(parse_rule("rule", f"deny any to internet {text}")) == "deny any to internet tcp:25"
    assert expanded(services=text) == [{"proto": "tcp", "dst_port": [25]}]


@pytest.mark.parametrize(
    ("end", "is_website"),
    [("example.com", True), ("*.example.com", True), ("https://example.com/a", True), ("10.1.1.300", False)],
)
def test_a_zone_rule_with_a_domain_points_to_the_task(end, is_website):
    with pytest.raises(InvalidInputError) as caught:
        parse_rule("rule", f"deny any to {end}")
    assert ("use Block websites" in caught.value.limit) == is_website


def test_a_huge_list_of_ports_is_refused_before_it_is_parsed():
    with pytest.raises(InvalidInputError, match="at most 16 services"):
        parse_rule("rule", f"deny any to any tcp:99999,{','.join(map(str, range(1, 60_000)))}")


def test_a_match_has_no_ipv6_zone():
    nfs = [{"name": "a", "type": "monitor"}]
    with pytest.raises(InvalidInputError, match=r"match\.src"):
        definition_parse({"name": "a", "rate_pps": 1, "nfs": nfs, "match": {"src": "fe80::%a b/64"}})
