"""The random walk covers the settings, and its parts work without gateways."""

import random
import re

from nfvportal.plugins.registry import registry
from nfvportal.portal.config.section import section_named
from tests import CHECKOUT
from tests.system.walk.document import document
from tests.system.walk.pairwise import all_pairs, pairs_of, rows
from tests.system.walk.state import FIRST
from tests.system.walk.steps import draw_jump, reduced

# Reason -> section -> the fields that the walk does not set.
LEFT_OUT = {
    "changes no packet": {
        "wan.site_pairs": "has_fast_samples",
        "wan.uplinks": "provider",
        "wan.remote_access": "is_self_service",
        "wan.people_groups": "sso_group",
        "wan.standby_gateways": "router_id",
        "chains.chains": "title packet_bytes slo_p99_ms keeps_awake copy_of",
        "chains.attachment_points": "variables server_prefixes",
        "chains.nf_types": "slug title description profile service provenance implementation",
    },
    "decides when or by which link a packet passes, not whether": {
        "wan.site_pairs": "probe_port hold_base_s tcp_bypass class_avoids class_limits internet_targets",
        "wan.wan_settings": "internet_targets",
        "wan.uplinks": "upload_bps cost_per_gb monthly_gb",
        "chains.appliances": "probe probe_source probe_destination probe_port probe_gateway is_draining",
        "chains.attachment_points": "offloads_flows",
    },
    "changes only the contents of DHCP and DNS answers": {
        "wan.networks": "dhcp_range lease_minutes dhcp_options",
        "wan.dynamic_dns": "gateway name protocol server login password address_url",
        "wan.dhcp_reservations": "name",
        "wan.lan_settings": "has_resolver domain name_servers forwarded_domains serves_time",
        "wan.site_pairs": "name_servers",
    },
    "needs a kernel module that may be missing: tests/external/vm": {
        "wan.networks": "vlan",
        "wan.lan_settings": "connection_helpers",
    },
    "needs machines that the walk lacks: tests/system/internet and boxes": {
        "wan.gateway_routing": "public_addresses",
        "wan.bgp_neighbours": "gateway address remote_as local_as allowed_prefixes max_prefixes "
        "announces_default password",
        "chains.attachment_points": "wan_interface propagates_link_state other_interfaces",
        "chains.appliances": "kind",
        "chains.chains": "fails_over instances",
        "chains.rule_sets": "name url fetch_every_h stage_size pause_s",
    },
    "only says how a tunnel is negotiated: tests/system/office, tests/device and tests/external/vm": {
        "wan.ipsec_peers": "remote_id uplink inside_address "
        "second_address second_remote_id second_uplink second_inside_address second_key authentication local_id "
        "certificate private_key ca_certificate remote_as local_as has_narrow_selectors ike_proposals esp_proposals",
    },
    "is not in the model yet, and is tested alone": {
        "wan.site_pairs": "internet_inbound internet_allows_ssh",
        "wan.wan_settings": "internet_inbound internet_allows_ssh",
        "wan.lan_settings": "inbound_exceptions",
        "wan.remote_access": "port lifetime_days",
        "chains.attachment_points": "skipped_networks",
        "chains.chains": "priority is_one_way",
        "chains.signature_overrides": "sid action chain note",
    },
}


def test_each_gateway_and_chain_setting_is_in_the_walk_or_has_a_reason():
    sections = [name for name in registry().config_sections if name.startswith(("wan.", "chains."))]
    known = {(name, field) for name in sections for field in section_named(name, None).fields}
    files = (document(FIRST | draw_jump(random.Random(seed), 60)["set"]) for seed in range(20))
    walked = {(name, field) for file in files for name in file for row in file[name] for field in row}
    assert known - walked == {
        (name, field) for each in LEFT_OUT.values() for name in each for field in each[name].split()
    }


def test_the_model_imports_nothing_from_the_product():
    for name in ("model", "state"):
        source = (CHECKOUT / f"tests/system/walk/{name}.py").read_text()
        assert set(re.findall(r"(?m)^(?:from|import) (\S+)", source)) <= {
            "itertools",
            "typing",
            "tests.system.walk.state",
        }


def test_every_pair_of_features_meets():
    assert set().union(*map(pairs_of, rows())) == all_pairs()


def test_a_failure_is_reduced_to_the_steps_and_settings_that_it_needs():
    steps = [{"set": dict.fromkeys("abcde", 1)}, {"fault": "kill"}, {"set": {"f": 1}}, {"set": {"g": 1}}]
    assert reduced(steps, lambda some: "'c'" in str(some) and "'g'" in str(some)) == [
        {"set": {"c": 1}},
        steps[3],
    ]
