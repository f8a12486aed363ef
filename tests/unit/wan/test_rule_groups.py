"""Groups, host names and schedules in the portal."""

import pytest

from apps.chains.formats.named_params import resolved_params
from apps.chains.seeds import catalogue_seed
from apps.chains.selectors.nf_reports import params_check
from apps.wan.formats.dns_views import view_of
from apps.wan.lan.engine.name_access import Access
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.config.section import object_url
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.lists.groups import groups_named
from nfvportal.portal.lists.models import RuleGroup
from tests.support.form_pages import FormPage
from tests.unit.wan.shop_lan import CAMERA, GUESTS, add, change, lan_of, page_of, post
from tests.unit.wan.shop_lan import admin as admin

ANY = {"content_type": "application/json", "headers": {"If-Match": "*"}}


def group(client, name, *entries, kind="addresses", status=201):
    response = client.post("/api/v1/rule-groups/", {"name": name, "kind": kind, "entries": entries}, **ANY)
    assert response.status_code == status, response.text
    return response.json()


def group_change(client, row, status=200, method="patch", **body):
    response = getattr(client, method)(f"/api/v1/rule-groups/{row['id']}/", body, **ANY)
    assert response.status_code == status, response.text
    return response.text


def policy(client, *rules):
    row = post(client, "zone-policies", 201, name="shops", rules=rules).json()
    add(client, "lan-settings", zone_policy="shops")
    return f"zone-policies/{row['id']}"


def test_members_are_taken_as_people_paste_them(admin):
    typed = "# Tills\r\n10.11.1.5 - 10.11.1.9, 10.11.1.20-25\r\n\r\n"
    typed += "10.11.2.0 255.255.255.0\t# Upstairs \r\nPay.Example.com.; FD00::7/128"
    FormPage(admin, object_url("rule_groups")).save(name="Tills", entries=typed)
    assert RuleGroup.objects.get(name="tills").entries == [
        "# Tills", "10.11.1.5-10.11.1.9", "10.11.1.20-10.11.1.25", "10.11.2.0/24 # Upstairs",
        "pay.example.com", "fd00::7",
    ]  # fmt: skip
    assert group(admin, "web", "TCP/80, 443", "53/udp", kind="ports")["entries"] == [
        "tcp:80",
        "tcp:443",
        "udp:53",
    ]


@pytest.mark.parametrize(
    "entry", ["10.11.1.7/24", "10.11.1.9-5", "till", "10.11.1.256", "*.example.com", "# none", "a.b\0c"]
)
def test_a_bad_member_is_refused(admin, entry):
    assert group(admin, "tills", entry, status=400)["errors"][0]["field"] == "entries"


def test_a_gateway_follows_its_groups_which_stay_while_they_are_used(admin):
    tills = group(admin, "tills", "10.11.1.5 # First")
    group(admin, "web", "tcp:443", kind="ports")
    assert (
        "no group of addresses"
        in post(admin, "zone-policies", 400, name="a", rules=["deny addresses:web to any"]).text
    )
    policy(admin, "allow addresses:tills to host:pay.example ports:web")
    assert lan_of().groups == {"addresses:tills": ("10.11.1.5",), "ports:web": ("tcp:443",)}
    group_change(admin, tills, entries=["10.11.1.6"])
    assert lan_of().groups["addresses:tills"] == ("10.11.1.6",)
    assert "the zone policy shops" in admin.get("/lists/groups/").text
    assert "the zone policy shops" in group_change(admin, tills, 400, name="other")
    assert "the zone policy shops" in group_change(admin, tills, 400, "delete")
    preview = FormPage(admin, object_url("rule_groups", tills["id"])).send(entries="10.11.1.7")
    assert "Open connections that would end" in preview.text


def test_isolated_hosts_resolve_names_if_a_rule_gives_them_a_host_by_name(admin):
    add(admin, "networks", **GUESTS | {"zone": "isolated"})
    group(admin, "tills", "10.11.20.8-10.11.20.11")
    group(admin, "provider", "pay.example", "198.51.100.0/24")
    policy(admin, "allow addresses:tills to addresses:provider")
    assert [view_of(lan_of(), f"10.11.20.{last}").access for last in (9, 12)] == [Access.PUBLIC, Access.NONE]


def test_a_port_forward_takes_groups_but_never_opens_to_everyone_by_them(admin):
    partners = group(admin, "partners", "198.51.100.4-198.51.100.7", "2001:db8::/32")
    ports = group(admin, "voice", "tcp:5060", "udp:5060-5070", kind="ports")
    body = CAMERA | {"ports": "ports:voice", "target_port": None, "sources": ["addresses:partners"]}
    assert "does not include udp:5060-5070" in str(add(admin, "port-forwards", 400, **body))
    add(admin, "port-forwards", protocol="both", **body)
    found = [(each.protocol, each.ports, each.sources) for each in lan_of().forwards]
    assert found == [("tcp", "5060", ("198.51.100.4/30",)), ("udp", "5060-5070", ("198.51.100.4/30",))]
    assert "IPv4 prefixes" in group_change(admin, partners, 400, entries=["2001:db8::/32"])
    assert "only zone rules" in group_change(admin, partners, 400, entries=["a.example"])
    assert "for DHCP" in group_change(admin, ports, 400, entries=["udp:67"])


def test_a_chains_firewall_takes_groups(admin):
    catalogue_seed()
    group(admin, "tills", "10.11.1.8/31", "10.11.1.20")
    group(admin, "web", "tcp:80", "tcp:443", kind="ports")
    group(admin, "many", *(f"10.{at // 250}.{at % 250}.1" for at in range(5000)))
    params = {"rules": [{"action": "allow", "src": "addresses:tills", "services": "ports:web"}]}
    params_check("nfs[0]", "firewall", params)
    plain = resolved_params("firewall", params, groups_named({"addresses:tills", "ports:web"}))["rules"]
    assert [(each["src"], each["dst_port"]) for each in plain] == [
        ("10.11.1.8/31", [80, 443]),
        ("10.11.1.20/32", [80, 443]),
    ]
    assert resolved_params("firewall", {"rules": [{"action": "allow", "services": "ports:gone"}]}, {}) == {
        "rules": []
    }
    for name, words in (("gone", "there is no group"), ("many", "at most 4096")):
        with pytest.raises(InvalidInputError, match=words):
            params_check("nfs[0]", "firewall", {"rules": [{"action": "allow", "dst": f"addresses:{name}"}]})
    chain = {"name": "wall", "rate_pps": 1, "nfs": [{"name": "wall", "type": "firewall", "params": params}]}
    response = admin.post("/api/v1/chains/chains/", chain, **ANY)
    assert response.status_code == 201, response.text
    assert "the chain wall" in admin.get("/lists/groups/").text


def test_a_schedule_needs_the_sites_time_zone_which_the_form_stores(admin):
    night = "deny network:guests to internet during daily 22:00-06:00"
    post(admin, "zone-policies", 201, name="night", rules=[night])
    assert "time zone of site shop" in str(add(admin, "lan-settings", 400, zone_policy="night"))
    cells = {
        f"rules-{at}": each for at, each in enumerate(("deny", "network:guests", "internet", "", "22-6"))
    }
    FormPage(admin, "/wan/gateways/shop-gw/policies/add/").save(time_zone="Europe/Paris", **cells)
    assert (lan_of().time_zone, str(lan_of().rules[0])) == ("Europe/Paris", night)
    assert "Schedules follow the time in Europe/Paris" in page_of(admin, tabs=["security"])
    Site.objects.update(time_zone="")
    assert "only the denials apply" in page_of(admin, tabs=["security"])


@pytest.mark.long
def test_2000_rules_fit_the_form_and_those_that_never_match_are_named(admin):
    rules = [f"deny 10.11.{at // 250}.{at % 250} to internet tcp:25" for at in range(1999)]
    path = policy(admin, "allow network:lan to internet tcp", *rules)
    assert "0 to 2000 rules" in change(admin, path, 400, rules=["deny any to any"] * 2001)
    hits = admin.get("/api/v1/wan/lan-status/?gateway=shop-gw").json()["rule_hits"]
    assert [each["number"] for each in hits if each["hidden_by"] == 1] == list(range(252, 502))
    assert page_of(admin, tabs=["security"]).count("Never matches: rule 1 takes") == 250
    FormPage(admin, "/wan/gateways/shop-gw/policies/add/").save(rules="\r\n".join(rules))
    assert len(lan_of().rules) == 1999
