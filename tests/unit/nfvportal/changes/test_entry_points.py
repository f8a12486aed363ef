"""Whichever way an object is entered with the fewest fields, the same values are stored."""

import json
from functools import partial

import pytest
from django.contrib.auth.models import User

from apps.cluster.models import Cluster
from apps.wan.pairs.portal.models import SitePair
from nfvportal.common.inputs.table_writer import write_csv
from nfvportal.plugins.registry import registry
from nfvportal.portal.config.entries import stored_data
from nfvportal.portal.config.section import object_url, section_named
from nfvportal.portal.inventory.seeds import seed_demo
from nfvportal.portal.inventory.tables.csv_exchange import table_import
from tests.support.configuration import apply
from tests.support.consensus import client_make
from tests.support.form_pages import FormPage
from tests.support.people import session_client
from tests.unit.nfvportal.changes.edit_pages import rest_path
from tests.unit.nfvportal.plugins.filled_apps import discarded, members_discover
from tests.unit.nfvportal.route_rules import REST
from tests.unit.slices.network import links_measure

pytestmark = pytest.mark.slow

SECRET = "5" * 40
SECRETS = {"ADDRESS": "mailto://127.0.0.1:9?to=noc@example.net&from=a@example.net", "SECRET": SECRET}
MEMBERS = ("m1", "m2", "m3")
SHOP_ROLES = ["wan.gateway", "chains.classifier", "chains.server", "mptcp.sensor", "mptcp.collector"]
INVENTORY = {
    "sites": [{"name": "shop"}],
    "devices": [
        {"name": "shop-gw", "site": "shop", "kind": "gateway", "roles": SHOP_ROLES},
        {"name": "box", "site": "shop", "kind": "server", "roles": ["chains.classifier", "chains.server"]},
    ],
    "interfaces": [
        *({"device": "shop-gw", "name": name} for name in ("lan0", "wan1", "wan2")),
        {"device": "gw-b", "name": "public", "addresses": ["203.0.113.2/30"]},
    ],
    "links": [
        {
            "name": "shop-wan1",
            "kind": "wan",
            "a": "shop-gw:wan1",
            "b": "gw-b:public",
            "capacity_bps": 10**7,
            "tunnel_port": 40000,
        }
    ],
    "wan.networks": [{"gateway": "shop-gw", "name": "lan", "interface": "lan0", "address": "10.11.1.1/24"}],
    "chains.attachment_points": [{"device": "box", "lan_interface": "lan0", "wan_interface": "wan0"}],
}
PAIR = {
    "name": "added",
    "gateway_a": "shop-gw",
    "gateway_b": "gw-b",
    "links": ["shop-wan1"],
    "virtual_subnets": [{"index": 9, "prefix": "10.11.9.0/24"}],
}
AT_SHOP = {"gateway": "shop-gw"}
# Section -> the fewest fields of a new object.
FEWEST = {
    "sites": {"name": "added"},
    "devices": {"name": "added", "site": "shop", "kind": "host"},
    "interfaces": {"device": "shop-gw", "name": "added"},
    "links": {"name": "added", "kind": "wan", "a": "shop-gw:wan2", "b": "gw-b:public", "capacity_bps": "10M"},
    "recipients": {"name": "added", "address": SECRETS["ADDRESS"]},
    "maintenance_windows": {
        "reason": "added",
        "starts_at": "2030-01-01T01:00",
        "ends_at": "2030-01-01T02:00",
    },
    "netbox_sources": {"name": "added", "url": "http://127.0.0.1:9", "token": SECRET},
    "automation_rules": {
        "name": "added",
        "event": "alarms.opened",
        "action": "chains.apply",
        "arguments": {"chain": "c"},
    },
    "block_lists": {"name": "added"},
    "log_servers": {"name": "added", "host": "127.0.0.1"},
    "rule_groups": {"name": "added", "entries": ["10.11.1.7"]},
    "users": {"name": "added"},
    "wan.public_addresses": {**AT_SHOP, "address": "192.0.2.77", "uplink": "wan1"},
    "wan.static_routes": {**AT_SHOP, "prefix": "10.77.0.0/24", "via": "10.11.1.2"},
    "wan.networks": {**AT_SHOP, "name": "added", "interface": "lan1", "address": "10.11.2.1/24"},
    "wan.uplinks": {**AT_SHOP, "interface": "wan2", "capacity_bps": "10M"},
    "wan.wan_settings": AT_SHOP,
    "wan.site_pairs": PAIR,
    "wan.standby_gateways": {"gateway": "gw-a", "device": None, "addresses": ["lan0=10.1.1.1/24"]},
    "wan.gateway_routing": {"gateway": "gw-b"},
    "wan.bgp_neighbours": {"gateway": "gw-b", "address": "10.2.0.9", "remote_as": 65001},
    "wan.ipsec_peers": {
        **AT_SHOP,
        "name": "added",
        "address": "198.51.100.7",
        "key": SECRET,
        "prefixes": ["172.30.0.0/24"],
        "local_prefixes": ["10.11.1.0/24"],
    },
    "wan.dhcp_reservations": {**AT_SHOP, "mac": "02:00:00:00:00:07", "address": "10.11.1.7"},
    "wan.port_forwards": {**AT_SHOP, "name": "added", "ports": "8443", "target": "10.11.1.7"},
    "wan.dynamic_dns": {
        **AT_SHOP,
        "name": "vpn.example.com",
        "server": "example.net",
        "login": "a",
        "password": SECRET,
    },
    "wan.remote_access": {**AT_SHOP, "endpoint": "vpn.example.com"},
    "wan.people_groups": {"name": "added"},
    "wan.zone_policies": {"name": "added"},
    "wan.lan_settings": {"gateway": "gw-b"},
    "chains.nf_types": {"slug": "added", "title": "New"},
    "chains.attachment_points": {"device": "shop-gw"},
    "chains.appliances": {"name": "added", "device": "box", "lan_interface": "a0", "wan_interface": "a1"},
    "chains.rule_sets": {"name": "added"},
    "chains.chains": {
        "name": "added",
        "rate_pps": 1,
        "nfs": [
            {"name": name.replace("_", "-"), "type": name}
            for name in ("monitor", "url_filter", "suricata_ips")
        ],
    },
    "chains.signature_overrides": {"chain": "*", "sid": 7, "action": "disabled"},
    "mptcp.sensors": {"device": "shop-gw", "interface": "lan0"},
    "mptcp.collectors": {"device": "shop-gw", "exporters": ["192.0.2.9"]},
    "mptcp.subscriptions": {"name": "added", "url": "https://ids.example.com/", "secret": SECRET},
    "cluster.clusters": {"name": "added", "endpoints": ["http://192.0.2.1:2379"]},
    "cluster.deployments": {"name": "added", "members": [{"device": name} for name in MEMBERS]},
    "cluster.clients": {"cluster": "shared", "name": "added"},
    "cluster.route_protections": {"cluster": "control"},
    "slices.slices": {"name": "added", "source": "branch", "destination": "hq", "guaranteed_bps": "1M"},
}
REMOTE_NETWORK = {"name": "remote", "interface": "nfvremote", "address": "10.240.0.1/20", "zone": "isolated"}
# What must exist first.
NEEDED = {
    "wan.port_forwards": {"wan.site_pairs": [PAIR]},
    "wan.dynamic_dns": {"wan.site_pairs": [PAIR]},
    "wan.public_addresses": {"wan.site_pairs": [PAIR]},
    "wan.remote_access": {"wan.networks": [{**AT_SHOP, **REMOTE_NETWORK, "has_dhcp": False}]},
}
# What is typed differently into a section's form.
TYPED = {
    "users": {"password": "a long enough password"},
    "wan.site_pairs": {"virtual_subnets": [], "virtual_subnets-0": "10.11.9.0/24", "virtual_subnets-3": 9},
    "wan.standby_gateways": {"addresses": [], "addresses-0": "lan0", "addresses-1": "10.1.1.1/24"},
    "cluster.deployments": {"members": [], "members-0": MEMBERS, "members-1": ("", "", "")},
}
# The forms that apps have besides, with what is typed into them.
OWN_FORMS = {
    "devices": ("/devices/add/", FEWEST["devices"]),
    "chains.attachment_points": ("/chains/classifiers/add/", {"site": "shop", "name": "shop-gw"}),
    "mptcp.sensors": ("/mptcp/sensors/add/", {"site": "shop", "name": "shop-gw", "interface": "lan0"}),
    "mptcp.collectors": (
        "/mptcp/collectors/add/",
        {"site": "shop", "name": "shop-gw", "exporters": "192.0.2.9"},
    ),
    "cluster.clusters": ("/cluster/add/", FEWEST["cluster.clusters"]),
    "cluster.deployments": ("/cluster/deploy/", {"name": "added", "members": "\n".join(MEMBERS)}),
    "slices.slices": ("/slices/add/", FEWEST["slices.slices"] | {"action": "save"}),
}
# What the portal allocates or generates.
ALLOCATED = {
    "wan.standby_gateways": ("router_id",),
    "mptcp.subscriptions": ("secret",),
    "cluster.clusters": ("probe_port",),
    "cluster.deployments": ("probe_port",),
}


@pytest.fixture
def client(db, tmp_path):
    seed_demo(tmp_path, "branch+datacenter+control")
    apply(INVENTORY)
    members_discover()
    client_make()
    links_measure()
    return session_client("admin", is_superuser=True)


def by_file(client, name, fields):
    references = {secret: {"env": variable} for variable, secret in SECRETS.items()}
    entry = {field: references.get(str(value), value) for field, value in fields.items()}
    apply({name: [entry], "secrets": SECRETS})


def by_rest(client, name, fields):
    path, body, method = rest_path(name), dict(fields), "POST"
    if "{pk}" in path:
        method = "POST" if "POST" in REST[path] else "PUT"
        path = path.format(pk=Cluster.objects.get(name=body.pop("cluster")).pk)
    elif "POST" not in REST[path]:
        path, method = f"{path}{body.pop('device')}/", "PUT"
    if name == "mptcp.subscriptions":
        del body["secret"]
    response = client.generic(method, path, json.dumps(body), "application/json")
    assert response.status_code < 300, response.content


def by_csv(table, client, name, fields):
    table_import(table=table, text=write_csv(list(fields), [fields]), actor="ci", is_dry_run=False)


def by_form(url, typed, client, name, fields):
    page = FormPage(client, url)
    page.send(**{field: "" if value is None else value for field, value in typed.items()})
    if 'name="_confirmed"' in page.page:
        page.confirm()
    assert not page.errors


def entry_points(section):
    name, ways = section.name, {"file": by_file}
    if rest_path(name) in REST:
        ways["REST"] = by_rest
    for table, declared in registry().csv_tables.items():
        if declared.serializer.endswith(f":{section.serializer.__name__}"):
            ways["CSV"] = partial(by_csv, table)
    if not section.editor:
        ways["form"] = partial(by_form, object_url(name), FEWEST[name] | TYPED.get(name, {}))
    if name in OWN_FORMS:
        ways["own form"] = partial(by_form, *OWN_FORMS[name])
    return ways


def created(section, create, ignored=()):
    """Return the stored values of the object that a function creates, and discard it."""
    known = list(section.rows().values_list("pk", flat=True))
    with discarded():
        create()
        stored = stored_data(section, section.rows().exclude(pk__in=known).get())
    return {field: value for field, value in stored.items() if field not in ignored}


def differences(stored):
    """Return field -> way -> value, for the fields that not all ways agree on."""
    fields = {field for values in stored.values() for field in values}
    by_field = {field: {way: values.get(field) for way, values in stored.items()} for field in fields}
    return {
        field: values
        for field, values in by_field.items()
        if any(value != next(iter(values.values())) for value in values.values())
    }


def test_every_kind_of_object_gets_the_same_defaults_by_each_entry_point(client, subtests):
    assert FEWEST.keys() == registry().config_sections.keys()
    for name, fields in FEWEST.items():
        with subtests.test(name), discarded():
            if name in NEEDED:
                apply(NEEDED[name])
            section = section_named(name, User.objects.get())
            stored = {
                way: created(section, partial(enter, client, name, fields), ALLOCATED.get(name, ()))
                for way, enter in entry_points(section).items()
            }
            assert len(stored) > 1
            assert differences(stored) == {}


def test_editors_start_with_the_values_that_a_file_gets(client):
    """Their scripts send these back. ``tests/system/pages`` has the editor of chains."""
    rule = client.get("/automation/rules/add/").context["state"]["rule"]
    nf_type = client.get("/chains/catalogue/?part=form").context["type"]
    # No drop criterion is stored for what the form shows as all of them.
    nf_type = nf_type | {"profile": nf_type["profile"] | {"drop_reads": []}}
    for name, shown in {"automation_rules": rule, "chains.nf_types": nf_type}.items():
        section = section_named(name, User.objects.get())
        stored = created(section, partial(by_file, client, name, FEWEST[name]), FEWEST[name])
        common = stored.keys() & shown.keys()
        assert len(common) > 1
        assert {field: shown[field] for field in common} == {field: stored[field] for field in common}


def test_a_branch_gets_the_settings_of_a_site_pair_by_its_form_and_its_list(client):
    section = section_named("wan.site_pairs", User.objects.get())
    branch = {
        "name": "added",
        "headquarters": "gw-b",
        "networks": "10.12.1.0/24",
        "remote_networks": "10.2.0.0/24",
    }
    typed = branch | {"internet_links": "wan1 10", "internet_end": "public"}
    body = branch | {"links": [{"interface": "public", "over": "wan1", "capacity_bps": 10**7}]}
    table = write_csv(list(body), [body])
    ways = {
        "site pair": partial(apply, {"wan.site_pairs": [PAIR | {"remote_prefixes": ["10.2.0.0/24"]}]}),
        "form": partial(by_form, "/wan/sites/add/", typed, client, "", {}),
        "REST": partial(client.post, "/api/v1/wan/branches/", [body], content_type="application/json"),
        "table": partial(client.post, "/wan/sites/add/", {"table": table}),
    }
    own = ("gateway_a", "links", "virtual_subnets")
    stored = {way: created(section, create, own) for way, create in ways.items()}
    assert differences(stored) == {}
    expected = {"probe_interval_ms": 50, "internet_access": "local", "internet_fallback": False}
    assert stored["form"].items() >= (expected | {"spreads_flows": True}).items()
    assert SitePair.objects.get().probe_interval_ms == 10, "the demo's pair has only direct links"
