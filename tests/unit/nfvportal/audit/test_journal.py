"""Audit entries of configuration objects come from the same comparison as their change records."""

import pytest

from nfvportal.portal.audit.models import AuditEntry
from nfvportal.portal.config.engine import sections_for
from nfvportal.portal.config.models import ChangeRecord
from nfvportal.portal.config.section import SystemActor
from nfvportal.portal.inventory.models import Device, Interface, Site
from nfvportal.portal.inventory.services import entity_delete, entity_save
from tests.support.configuration import apply

pytestmark = pytest.mark.django_db
ACTIONS = {
    "sites": "inventory.site_create",
    "devices": "inventory.device_create",
    "interfaces": "inventory.interface_create",
    "links": "inventory.link_create",
    "recipients": "notices.recipient_create",
    "maintenance_windows": "notices.silence_create",
    "log_servers": "notices.log_server_create",
    "netbox_sources": "netbox.source_create",
    "automation_rules": "automation.rule_create",
    "block_lists": "lists.list_create",
    "rule_groups": "lists.group_create",
    "wan.networks": "wan.network_create",
    "wan.public_addresses": "wan.public_address_create",
    "wan.static_routes": "wan.static_route_create",
    "wan.uplinks": "wan.uplink_create",
    "wan.wan_settings": "wan.wan_settings_create",
    "wan.site_pairs": "wan.pair_create",
    "wan.standby_gateways": "wan.standby_create",
    "wan.gateway_routing": "wan.routing_create",
    "wan.bgp_neighbours": "wan.bgp_neighbour_create",
    "wan.ipsec_peers": "wan.ipsec_peer_create",
    "wan.dhcp_reservations": "wan.dhcp_reservation_create",
    "wan.port_forwards": "wan.port_forward_create",
    "wan.dynamic_dns": "wan.dynamic_dns_create",
    "wan.remote_access": "wan.remote_access_create",
    "wan.people_groups": "wan.people_group_create",
    "wan.zone_policies": "wan.zone_policy_create",
    "wan.lan_settings": "wan.lan_settings_create",
    "chains.nf_types": "chains.nf_type_create",
    "chains.attachment_points": "chains.attachment_create",
    "chains.appliances": "chains.appliance_create",
    "chains.rule_sets": "chains.rule_set_create",
    "chains.signature_overrides": "chains.signature_override_create",
    "mptcp.sensors": "mptcp.sensor_set",
    "mptcp.collectors": "mptcp.collector_set",
    "mptcp.subscriptions": "mptcp.subscription_create",
    "cluster.deployments": "cluster.deployment_create",
    "cluster.clients": "cluster.client_create",
    "slices.slices": "slices.slice_create",
    **dict.fromkeys(["users", "chains.chains", "cluster.clusters", "cluster.route_protections"], ""),
}


def entries():
    return list(AuditEntry.objects.order_by("id").values_list("actor", "action", "subject"))


@pytest.fixture
def port():
    device = Device.objects.create(name="gw", site=Site.objects.create(name="shop"), kind="gateway")
    return Interface.objects.create(device=device, name="lan0")


def test_the_actions_keep_their_names():
    assert {each.name: each.audit.format("create") for each in sections_for(SystemActor(""))} == ACTIONS


def test_what_goes_with_an_object_is_audited_and_recorded(port):
    entity_delete(entity=port.device, actor="ann")
    assert entries() == [
        ("ann", "inventory.device_delete", "gw"),
        ("ann", "inventory.interface_delete", "gw:lan0"),
    ]
    assert [str(record) for record in ChangeRecord.objects.all()] == ["gw", "gw:lan0"]


@pytest.mark.parametrize("actor", [None, "agent of gw"])
def test_what_no_user_did_is_audited_but_not_listed(port, actor):
    port.addresses = ["10.0.0.1/24"]
    entity_save(entity=port, actor=actor)
    assert entries() == [(actor or "", "inventory.interface_update", "gw:lan0")]
    assert not ChangeRecord.objects.exists()


def test_an_entry_tells_of_a_new_secret_without_showing_it_or_its_hash():
    subscription = {"name": "ids", "url": "https://ids.example.com/CANARY", "secret": {"env": "KEY"}}
    for secret, kinds in (("1", []), ("1", ["subflow_left"]), ("2", ["subflow_left"])):
        apply(
            {
                "mptcp.subscriptions": [subscription | {"kinds": kinds}],
                "secrets": {"KEY": f"CANARY{secret * 16}"},
            }
        )
    found = AuditEntry.objects.filter(action__startswith="mptcp.").order_by("id")
    assert [each.after.get("has_new_secret") for each in found] == [True, None, True]
    assert {(each.subject, each.after["url"], each.after["secret"]) for each in found} == {
        ("https://ids.example.com", "(secret)", "secret")
    }
    assert "CANARY" not in str(list(AuditEntry.objects.values()))
