"""Ports, names and addresses that a gateway's networks and its chains share."""

from ipaddress import ip_network

import pytest

from apps.chains.agent.classifier.attachment.spec import with_routed_ports
from apps.chains.models import AttachmentPoint, Chain, DeploymentRequest
from apps.chains.seeds import catalogue_seed
from apps.chains.selectors import overlaps_of
from apps.chains.services.setting_alarms import settings_check
from apps.wan.lan.portal.models import LanNetwork
from apps.wan.pairs.portal.drafts import Subnet
from apps.wan.pairs.portal.services import pair_save
from apps.wan.pairs.portal.subnets import subnets_of
from nfvportal.agent.ports import RoutedPort
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.config.outcome import ConfigError
from nfvportal.portal.config.renumbering import Renumbering
from nfvportal.portal.config.section import object_url
from nfvportal.portal.config.services import config_apply
from nfvportal.portal.inventory.models import Device
from tests.support.chains import deployed, plan_of, runnable
from tests.support.configuration import apply, exported, rejected
from tests.support.devices import desired_spec
from tests.support.form_pages import FormPage
from tests.support.remembered import remembered
from tests.unit.nfvportal.changes.edit_pages import restricted

GATEWAY = "shop-gw"
POINT = {"device": GATEWAY, "lan_interface": "lan0", "wan_interface": "wan1"}
LAN = {"gateway": GATEWAY, "name": "lan"}
SPARE = {"device": GATEWAY, "lan_interface": "eth8", "wan_interface": "eth9"}


@pytest.fixture
@remembered
def gateway(admin):
    catalogue_seed()
    Device.objects.filter(name=GATEWAY).update(
        roles=["wan.gateway", "chains.classifier", "chains.server"], status="online"
    )
    return Device.objects.get(name=GATEWAY)


@pytest.fixture
@remembered
def attached(gateway):
    apply({"chains.attachment_points": [POINT]})
    return gateway


def classifier():
    return desired_spec(GATEWAY, "chains.classifier")


def lasting_alarms():
    settings_check()
    return list(Alarm.objects.filter(lasts=True, kind__startswith="chains").values_list("kind", flat=True))


def network_page(admin):
    return FormPage(admin, object_url("wan.networks", LanNetwork.objects.get(gateway__name=GATEWAY).pk))


def test_a_gateways_ports_are_routed_by_default_and_never_bridged(admin, gateway):
    for field, cause in (("lan_interface", "carries the network lan"), ("wan_interface", "is the uplink")):
        ports = SPARE | {field: POINT[field]}
        answer = admin.post(
            "/api/v1/chains/attachment-points/", ports | {"mode": "transparent"}, "application/json"
        )
        assert (answer.status_code, cause in answer.text) == (400, True)
        assert cause in rejected({"chains.appliances": [ports | {"name": "wall"}]})
    FormPage(admin, "/chains/classifiers/add/").send(site="shop", name=GATEWAY, **POINT)
    assert classifier()["mode"] == AttachmentPoint.objects.get().mode == "routed"


@pytest.mark.parametrize(
    "first", [{"chains.attachment_points": [SPARE]}, {"chains.appliances": [SPARE | {"name": "wall"}]}]
)
@pytest.mark.long(unless=["first0"])
def test_an_exclusive_port_takes_no_network_or_uplink(gateway, first):
    apply(first | {"interfaces": [{"device": GATEWAY, "name": "eth9"}]})
    link, (pair,) = exported("links")[0] | {"a": f"{GATEWAY}:eth9"}, exported("wan.site_pairs")
    for second in (
        {"wan.networks": [LAN | {"interface": "eth9"}]},
        {"wan.networks": [LAN | {"interface": "eth9", "vlan": 7}]},
        {"links": [link]},
        {
            "links": [link | {"name": "new", "tunnel_port": "auto"}],
            "wan.site_pairs": [pair | {"links": [*pair["links"], "new"]}],
        },
    ):
        assert "eth9 on shop-gw belongs to" in rejected(second)


def test_a_stored_bridge_runs_as_routed_with_an_alarm(attached):
    AttachmentPoint.objects.update(mode="transparent")
    apply({"wan.networks": [LAN | {"lease_minutes": 5}]})
    assert (classifier()["mode"], lasting_alarms()) == ("routed", ["chains.runs_routed"])
    apply({"chains.attachment_points": [POINT | {"mode": "routed"}]})
    assert lasting_alarms() == []


def test_an_earlier_releases_file_with_a_bridge_loads_as_routed(gateway):
    file = {"chains.attachment_points": [POINT | {"mode": "transparent", "propagates_link_state": True}]}
    for change_count in (1, 0):
        outcome = config_apply(file, actor="ci")
        assert "shop-gw is routed, not transparent: lan0 carries the network lan" in outcome.warnings[0]
        assert (len(outcome.changes), AttachmentPoint.objects.get().mode) == (change_count, "routed")


@pytest.mark.parametrize(
    ("rules", "blocked"),
    [(["deny 10.11.1.7 to any"], []), (["deny site:shop to internet"], []), ([], ["10.11.1.7"])],
)
@pytest.mark.long(unless=["rules0"])
def test_a_nat_and_a_denial_that_it_would_hide_exclude_each_other(attached, rules, blocked):
    def deny(rules, blocked):
        settings = {"gateway": GATEWAY, "zone_policy": "shop", "blocked_hosts": blocked}
        apply({"wan.zone_policies": [{"name": "shop", "rules": rules}], "wan.lan_settings": [settings]})

    chain = runnable("edge", ("nat",), attachment=GATEWAY, match={"src": "10.11.1.0/25"})
    deny(rules, blocked)
    with pytest.raises(InvalidInputError, match=r"nat would hide 10\.11\.1\..* from the zone rules"):
        deployed(chain)
    harmless = ["network:lan", "10.11.1.200", "0.0.0.0/0"]
    deny([*(f"deny {source} to any" for source in harmless), "allow 10.11.1.7 to any"], [])
    deployed(chain)
    with pytest.raises(ConfigError, match=r"nat of the chain edge translates 10\.11\.1\."):
        deny(rules, blocked)


def deny(rule):
    settings = {"gateway": GATEWAY, "zone_policy": "shop"}
    apply({"wan.zone_policies": [{"name": "shop", "rules": [rule]}], "wan.lan_settings": [settings]})


def test_a_network_is_not_renumbered_into_a_denial_that_a_nat_hides(attached):
    deployed(runnable("edge", ("nat",), attachment=GATEWAY, match={"networks": ["lan"]}))
    deny("deny 10.11.9.7 to any")
    with pytest.raises(ConfigError, match=r"nat of the chain edge translates 10\.11\.9\.7"):
        apply({"wan.networks": [LAN | {"address": "10.11.9.1/24", "dhcp_range": ""}]})


@pytest.mark.parametrize("is_denied_first", [False, True])
def test_a_nat_does_not_hide_a_systems_lan_from_its_zone(attached, is_denied_first):
    def add_lan():
        pair = attached.pairs_a.get()
        added = Subnet(index=9, prefix="10.11.9.0/24", is_default=False, home=None)
        pair_save(pair=pair, subnets=[*subnets_of(pair), added], actor="test")

    deployed(runnable("edge", ("nat",), attachment=GATEWAY, match={"src": "10.11.0.0/16"}))
    steps = [add_lan, lambda: deny("deny zone:trusted to internet tcp:25")]
    steps.pop(is_denied_first)()
    with pytest.raises((ConfigError, InvalidInputError), match=r"translates 10\.11\.9\.0/24"):
        steps[0]()


def test_the_agent_bridges_no_routed_port_and_inspects_a_network_before_its_spec_names_it():
    spec = {"ingress": "lan0", "egress": "wan1", "mode": "transparent"}
    assert with_routed_ports(spec, [RoutedPort("wan2")]) == spec
    assert with_routed_ports(spec, [RoutedPort("wan1")])["mode"] == "routed"
    ports = [RoutedPort("wan1"), RoutedPort("lan1", "guests"), RoutedPort("lan2", "phones")]
    spec |= {"mode": "routed", "skipped_networks": ["phones"]}
    assert with_routed_ports(spec, ports)["other_ingress"] == ["lan1"]


def test_a_chain_follows_a_network_by_its_name(admin, attached):
    with pytest.raises(InvalidInputError, match=r"a network of the attachment point \(lan\)"):
        deployed(runnable("typo", ("monitor",), attachment=GATEWAY, match={"networks": "lam"}))
    deployed(runnable("edge", ("firewall",), attachment=GATEWAY))
    chain = runnable("web", ("monitor",), attachment=GATEWAY, match={"networks": ["LAN"]})
    assert overlaps_of(plan_of(chain))[0].startswith("Traffic that matches both passes web, and then edge")
    deployed(chain)
    apply({"wan.networks": [LAN | {"address": "10.11.2.1/24", "address6": "fd00:2::1/64"}]})
    assert [rule["match"].get("src") for rule in classifier()["rules"]] == [
        "10.11.2.0/24",
        "fd00:2::/64",
        None,
    ]
    assert "Add this name to the chain web" in network_page(admin).send(name="staff").errors
    LanNetwork.objects.filter(gateway=attached).update(name="staff")
    assert lasting_alarms() == ["chains.network_missing"]


@pytest.fixture
@remembered
def literals(attached):
    deployed(runnable("web", ("monitor",), attachment=GATEWAY, match={"src": "10.11.1.0/24"}))
    apply(
        {
            "wan.networks": [LAN | {"dhcp_range": "10.11.1.100-10.11.1.199"}],
            "wan.dhcp_reservations": [
                {"gateway": GATEWAY, "mac": "02:00:00:00:00:07", "address": "10.11.1.7"}
            ],
            "wan.port_forwards": [
                {"gateway": GATEWAY, "name": "till", "ports": "8443", "target": "10.11.1.7"}
            ],
            "wan.zone_policies": [{"name": "shop", "rules": ["deny 10.11.1.7 to 10.11.0.0/16"]}],
        }
    )


@pytest.mark.long
def test_a_page_carries_addresses_along(admin, literals):
    page = network_page(admin).send(address="10.11.2.1/24")
    assert ("offline until they renew" in page.text, "refers to" in page.text) == (True, False)
    assert page.confirm().status == 302
    assert (
        exported("wan.dhcp_reservations")[0]["address"]
        == exported("wan.port_forwards")[0]["target"]
        == "10.11.2.7"
    )
    assert exported("wan.zone_policies")[0]["rules"] == ["deny 10.11.2.7/32 to 10.11.0.0/16"]
    assert Chain.objects.get().definition["match"] == {"src": "10.11.2.0/24"}
    assert DeploymentRequest.objects.exists()


def test_a_file_and_a_preview_name_the_orphans_which_stay_editable(admin, literals):
    moved = {"address": "10.12.2.1/24", "dhcp_range": ""}
    preview = network_page(admin).send(carries_addresses=[], **moved).text
    warnings = config_apply({"wan.networks": [LAN | moved]}, actor="ci").warnings
    for text in (
        "00:07 refers to 10.11.1.7,",
        "till refers to 10.11.1.7,",
        "shop refers to 10.11.1.7/32, 10.11.0.0/16,",
        "web refers to 10.11.1.0/24,",
    ):
        assert text in preview
        assert text in str(warnings)
    assert apply({"wan.port_forwards": [{"gateway": GATEWAY, "name": "till", "sources": ["192.0.2.9"]}]})


@pytest.mark.parametrize(
    ("old", "new", "literal", "moved"),
    [
        ("10.1.0.0/24", "10.1.0.0/23", "10.1.0.0/24", "10.1.0.0/23"),
        ("10.1.0.0/24", "10.2.0.0/25", "10.1.0.200/32", "None"),
        ("10.1.0.0/24", "10.2.0.0/24", "10.1.0.64/26", "10.2.0.64/26"),
        ("fd00:1::/64", "fd00:2::/64", "fd00:1::7/128", "fd00:2::7/128"),
    ],
)
def test_an_address_keeps_its_place(old, new, literal, moved):
    change = Renumbering(1, ip_network(old), ip_network(new))
    assert change.orphans(ip_network(literal))
    assert str(change.moved(ip_network(literal))) == moved


@pytest.mark.long
def test_a_sites_past_has_its_chains_for_those_who_may_see_chains(admin, attached):
    deployed(runnable("edge", ("firewall",), attachment=GATEWAY))
    params = {"default": "allow", "rules": [{"action": "deny", "proto": "tcp"}]}
    apply(
        {
            "chains.chains": [
                {"name": "edge", "nfs": [{"name": "firewall", "type": "firewall", "params": params}]}
            ]
        }
    )
    local = restricted("admin", "shop")
    for path, text in (
        ("/config/changes/?site=shop", "firewall, rules: action deny; protocol tcp"),
        (f"/sites/{attached.site_id}/history/", "Chain edge, version 1, deployed"),
    ):
        assert text in admin.get(path).text
        assert text not in local.get(path).text
