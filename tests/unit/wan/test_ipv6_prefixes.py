"""Delegated prefixes and the IPv6 addresses of hosts, in the portal."""

import pytest

from apps.chains.seeds import catalogue_seed
from apps.wan.lan.portal.models import LanNetwork
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.inventory.models import Device, Interface
from tests.support.chains import deployed, runnable, servers_report
from tests.support.configuration import apply
from tests.support.devices import desired_spec
from tests.support.form_pages import FormPage
from tests.unit.wan.shop_lan import (
    GUESTS,
    MAC,
    add,
    all_applied,
    change,
    device,
    lan_of,
    page_of,
    post,
    refusal,
    state_report,
)
from tests.unit.wan.shop_lan import admin as admin

HOST = {"mac": MAC, "address": "10.11.1.25"}


@pytest.fixture
def delegating(admin):
    apply({"wan.site_pairs": [{"name": "shop", "internet_access": "local", "internet_fallback": False}]})
    change(admin, f"networks/{LanNetwork.objects.get(name='lan').pk}", ipv6_subnet=0)
    return admin


def delegate(prefix, problem="", health="up"):
    subnets = [{"name": "lan", "prefix": prefix and f"{prefix}/64", "problem": problem}]
    uplinks = [{"name": "wan1", "prefix": prefix and f"{prefix}/56", "problem": ""}]
    uplinks[0] |= {"health": health} if health else {}
    state_report(
        networks=[],
        ipv6_subnets=subnets,
        delegations=[*uplinks, {"name": "wan2", "prefix": "", "problem": ""}],
    )


def states(client):
    all_applied()
    status = client.get("/api/v1/wan/lan-status/?gateway=shop-gw").json()
    return [(each["name"], each["state"]) for each in status["ipv6_subnets"] + status["delegations"]]


def test_a_subnet_number_is_used_once_and_gives_the_gateway_an_identity(admin):
    unused = lan_of().client_id
    add(admin, "networks", **GUESTS, ipv6_subnet=0)
    assert [each.ipv6_subnet for each in lan_of().networks] == [None, 0]
    assert lan_of().client_id != unused
    other = GUESTS | {"name": "other", "vlan": 21, "address": "10.11.21.1/24"}
    assert "ipv6_subnet: 0 is already used by network guests" in refusal(
        admin, "networks", **other, ipv6_subnet=0
    )
    assert "ipv6_subnet" in refusal(admin, "networks", **other, ipv6_subnet=256)


@pytest.mark.parametrize(
    ("fields", "words"),
    [
        ({"ipv6_suffix": "25"}, "ipv6_suffix: must be the end of an IPv6 address, like ::25"),
        ({"ipv6_suffix": "::1"}, "::1 is the gateway's"),
        ({"ipv6_suffix": "2001:db8::25"}, "must be the end of an IPv6 address"),
        ({"ipv6_suffix": "::0:26"}, "ipv6_suffix: ::26 is already used"),
        ({"ipv6_open_ports": "tcp:25"}, "ipv6_open_ports: needs an IPv6 suffix"),
        ({"ipv6_suffix": "::25", "ipv6_open_ports": "smtp"}, "ipv6_open_ports: 'smtp' must be a service"),
    ],
)
def test_a_reservation_names_its_mistake(admin, fields, words):
    add(admin, "dhcp-reservations", mac="02:00:00:00:00:26", address="10.11.1.26", ipv6_suffix="::26")
    assert words in refusal(admin, "dhcp-reservations", **HOST, **fields)


def test_the_states_say_only_what_the_gateway_has_reported(delegating):
    add(delegating, "dhcp-reservations", **HOST, ipv6_suffix="::25", ipv6_open_ports="25/TCP")
    state_report(networks=[])
    assert states(delegating) == [("lan", "unknown")]
    delegate("", "no provider has delegated a prefix")
    assert states(delegating) == [("lan", "degraded"), ("wan1", "idle"), ("wan2", "idle")]
    assert "Its network has no global IPv6 prefix" in page_of(delegating)
    for health, state in (("", "unknown"), ("unknown", "unknown"), ("down", "down")):
        delegate("2001:db8:a::", health=health)
        assert states(delegating)[:2] == [("lan", "unknown"), ("wan1", state)]
        assert ("2001:db8:a::25" in page_of(delegating, tabs=["security"])) == (health != "down")
    delegate("2001:db8:a::")
    assert states(delegating) == [("lan", "up"), ("wan1", "up"), ("wan2", "idle")]
    assert "2001:db8:a::25" in page_of(delegating, tabs=["security"])
    device().uplinks.filter(interface__name="wan1").update(report={"state": "down"})
    assert "2001:db8:a::25" not in page_of(delegating, tabs=["security"])
    apply({"wan.site_pairs": [{"name": "shop", "internet_access": "off"}]})
    assert states(delegating)[0] == ("lan", "idle")


@pytest.mark.parametrize("prefix", ["fd00::", "::", "2001:DB8::", "<b>"])
def test_a_prefix_that_no_provider_delegates_is_not_stored(delegating, prefix):
    delegate(prefix)
    assert LanNetwork.objects.get(name="lan").delegated_prefix == ""


def test_the_page_says_that_a_denial_of_some_hosts_takes_the_whole_network(delegating):
    post(delegating, "zone-policies", 201, name="tills", rules=["deny 10.11.1.20-10.11.1.29 to internet"])
    apply({"wan.lan_settings": [{"gateway": "shop-gw", "zone_policy": "tills"}]})
    assert "In IPv6, it applies to all hosts of lan." in page_of(delegating, tabs=["security"])


def use_policy(client, *rules):
    post(client, "zone-policies", 201, name="mail", rules=list(rules))
    apply({"wan.lan_settings": [{"gateway": "shop-gw", "zone_policy": "mail"}]})


def rules_apply(*rules):
    apply({"wan.zone_policies": [{"name": "mail", "rules": list(rules)}]})


@pytest.mark.parametrize(
    ("named", "advice"),
    [
        ("2001:db8:a::25", "write 10.11.1.25, whose reservation follows the prefix"),
        ("2001:db8:a::26", "a reservation with the IPv6 suffix ::26, and write its IPv4 address"),
        ("2001:db8:a::30-2001:db8:a::3f", "give the hosts reservations"),
        ("2001:db8:a::1", "write gateway"),
        ("2001:db8:a::/64", "write network:lan or 10.11.1.0/24"),
        ("2001:db8:a::/56", "write network:NAME or zone:NAME"),
    ],
)
@pytest.mark.long(unless=["2001:db8:a::25"])
def test_a_rule_that_names_a_delegated_address_is_refused_with_the_form_that_lasts(delegating, named, advice):
    add(delegating, "dhcp-reservations", **HOST, ipv6_suffix="::25")
    delegate("2001:db8:a::")
    use_policy(delegating, "deny 2001:db8:77::/48 to network:lan")
    with pytest.raises(InvalidInputError, match=advice):
        rules_apply(f"deny internet to {named}")


def test_no_other_way_leads_a_delegated_address_to_the_gateway(delegating):
    delegate("2001:db8:a::")
    reason = "2001:db8:a::25 is in a prefix that the provider of shop-gw can change"
    form = FormPage(delegating, "/wan/gateways/shop-gw/policies/add/")
    assert reason in form.send(rules="deny internet to 2001:db8:a::25").text
    with pytest.raises(InvalidInputError, match=reason):
        use_policy(delegating, "deny internet to 2001:db8:a::25")
    apply({"rule_groups": [{"name": "mail", "entries": ["2001:db8:77::25"]}]})
    rules_apply("deny internet to addresses:mail")
    apply({"wan.lan_settings": [{"gateway": "shop-gw", "zone_policy": "mail"}]})
    with pytest.raises(InvalidInputError, match=reason):
        apply({"rule_groups": [{"name": "mail", "entries": ["2001:db8:a::25"]}]})
    with pytest.raises(InvalidInputError, match="block the host's MAC address"):
        apply({"wan.lan_settings": [{"gateway": "shop-gw", "blocked_hosts": ["2001:db8:a::25"]}]})


def test_a_rule_that_is_older_than_the_delegation_is_marked_and_blocks_no_other_change(delegating):
    use_policy(delegating, "deny internet to 2001:db8:a::25")
    delegate("2001:db8:a::")
    rules_apply("deny internet to 2001:db8:a::25", "deny any to internet tcp:25")
    apply({"wan.lan_settings": [{"gateway": "shop-gw", "zone_policy": "mail", "serves_time": True}]})
    assert "stops matching when the provider changes" in page_of(delegating, tabs=["security"])


def test_a_fixed_prefix_may_be_named_although_it_is_delegated(delegating):
    add(delegating, "networks", **GUESTS, address6="2001:db8:a:7::1/64")
    delegate("2001:db8:a::")
    use_policy(delegating, "deny internet to 2001:db8:a:7::25")


def test_chains_get_a_prefix_together_with_the_network(delegating):
    assert lan_of().networks[0].inspected_prefix is None
    catalogue_seed()
    roles = ["wan.gateway", "chains.classifier", "chains.server"]
    Device.objects.filter(name="shop-gw").update(roles=roles, status="online")
    Interface.objects.get_or_create(device=device(), name="lan0")
    apply({"chains.attachment_points": [{"device": "shop-gw", "lan_interface": "lan0", "mode": "routed"}]})
    servers_report("suricata_ips")
    deployed(runnable("ips", ("suricata_ips",), attachment="shop-gw", match={"networks": ["lan"]}))
    assert lan_of().networks[0].inspected_prefix == ""
    for prefix in ("2001:db8:a::", "2001:db8:c::"):
        delegate(prefix)
        (nf,) = desired_spec("shop-gw", "chains.server")["nfs"]
        matched = [each["match"]["src"] for each in desired_spec("shop-gw", "chains.classifier")["rules"]]
        assert matched == ["10.11.1.0/24", f"{prefix}/64"]
        assert f"{prefix}/64" in nf["params"]["home_net"]
        assert lan_of().networks[0].inspected_prefix == f"{prefix}/64"
