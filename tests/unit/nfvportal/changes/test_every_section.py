"""Edits, reverts and rights, for an object of each section."""

import html
import json
import re
from functools import reduce
from itertools import permutations

import pytest
from django.contrib.auth.models import User
from django.urls import resolve

from apps.wan.lan.portal.models import LanNetwork
from nfvportal.plugins.registry import registry
from nfvportal.portal.config.changes.edits import edits_apply, row_by_key
from nfvportal.portal.config.changes.fields import label_of
from nfvportal.portal.config.changes.forms import ChangeForm
from nfvportal.portal.config.engine import sections_for
from nfvportal.portal.config.entries import key_of, stored_data
from nfvportal.portal.config.masks import snapshot
from nfvportal.portal.config.models import ChangeRecord, ChangeSet
from nfvportal.portal.config.outcome import ConfigError
from nfvportal.portal.config.section import Edit, SystemActor, object_url, section_named
from nfvportal.portal.config.services import config_export
from tests.support.configuration import exported
from tests.support.form_pages import FormPage
from tests.support.people import session_client
from tests.unit.nfvportal.changes.edit_pages import rest_path, restricted, revert_page
from tests.unit.nfvportal.changes.filled_sections import fill
from tests.unit.nfvportal.plugins import filled_apps as filled
from tests.unit.nfvportal.route_rules import BY_SITE, REST

# Section -> the key of an object, a field, and two new values.
CASES = {
    "sites": ("spare", "title", "A", "B"),
    "devices": ("spare", "note", "A", "B"),
    "interfaces": ("spare e0", "router", "192.0.2.1", "192.0.2.2"),
    "links": ("p4-m1", "provider", "A", "B"),
    "recipients": ("noc", "delay_s", 5, 6),
    "maintenance_windows": ("", "repeats", "daily", "weekly"),
    "netbox_sources": ("netbox", "interval_s", 3600, 7200),
    "automation_rules": ("", "description", "A", "B"),
    "users": ("vera", "first_name", "A", "B"),
    "wan.networks": ("lyon-gw guests", "lease_minutes", 5, 6),
    "wan.uplinks": ("", "provider", "A", "B"),
    "wan.wan_settings": ("nice-gw", "internet_targets", "192.0.2.1", "192.0.2.2"),
    "wan.site_pairs": ("branch-hq", "hold_max_s", 5, 6),
    "wan.standby_gateways": ("lyon-gw", "router_id", 5, 6),
    "wan.gateway_routing": ("gw-b", "public_addresses", "192.0.2.1", "192.0.2.2"),
    "wan.bgp_neighbours": ("", "max_prefixes", 5, 6),
    "wan.ipsec_peers": ("lyon-gw acme", "local_as", 5, 6),
    "wan.dhcp_reservations": ("", "name", "a", "b"),
    "wan.port_forwards": ("", "name", "a", "b"),
    "wan.public_addresses": ("", "open_ports", "tcp:25", "tcp:587"),
    "wan.static_routes": ("", "via", "10.7.20.5", "10.7.20.6"),
    "log_servers": ("siem", "port", 5, 6),
    "rule_groups": ("spare", "name", "a", "b"),
    "wan.dynamic_dns": ("", "login", "a", "b"),
    "wan.remote_access": ("", "lifetime_days", 5, 6),
    "wan.people_groups": ("staff", "sso_group", "a", "b"),
    "wan.zone_policies": ("spare", "name", "a", "b"),
    "wan.lan_settings": ("lyon-gw", "domain", "a", "b"),
    "chains.nf_types": ("spare", "title", "A", "B"),
    "chains.attachment_points": ("wire", "lan_interface", "a", "b"),
    "chains.appliances": ("fw", "probe_port", 7, 8),
    "block_lists": ("ads", "fetch_every_h", 7, 8),
    "chains.rule_sets": ("open", "pause_s", 7, 8),
    "chains.chains": ("spare", "title", "A", "B"),
    "chains.signature_overrides": ("", "note", "A", "B"),
    "mptcp.sensors": ("gw-a", "sampling_ratio", 5, 6),
    "mptcp.collectors": ("flows", "ipfix_port", 5000, 6000),
    "mptcp.subscriptions": ("", "kinds", "alarm", "connection_found"),
    "cluster.clusters": ("odl", "name", "a", "b"),
    "cluster.deployments": ("shared", "automatic_repairs", "relay", "protect"),
    "cluster.clients": ("", "allows_nfs", [], None),
    "cluster.route_protections": ("control", "extra_ms", 30, 40),
    "slices.slices": ("meters", "title", "A", "B"),
}
# Every app, and sections with secrets, with dependent objects, and with an editor of their own.
TYPICAL = {
    "devices", "recipients", "wan.networks", "wan.site_pairs", "wan.zone_policies", "chains.chains",
    "mptcp.subscriptions", "cluster.deployments", "slices.slices",
}  # fmt: skip


def stale_save_loses_nothing(client, section, row, name, ours, theirs):
    if section.editor:  # their own editors have their own tests
        seen = snapshot(section, row)
        edits_apply([Edit(section.name, row.pk, {name: ours}, seen)], section.actor)
        with pytest.raises(ConfigError, match="changed since"):
            edits_apply([Edit(section.name, row.pk, {name: theirs}, seen)], section.actor)
        return
    first, untouched, conflicting = (FormPage(client, object_url(section.name, row.pk)) for _ in range(3))
    first.save(**{name: ours})
    untouched.save()
    if theirs is not None:
        assert "Someone else has changed" in conflicting.send(**{name: theirs}).errors


def stores_what_it_previews(client, before, section, key, name, ours, _):
    row = row_by_key(section, key.split()) if key else section.rows().order_by("pk").first()
    was = exported(section.name)
    page = FormPage(client, object_url(section.name, row.pk)).send(**{name: ours})
    assert config_export() == before
    assert re.findall("<dt>([^<]*)</dt><dd><(?:del|ins)", html.unescape(page.page)) == [
        label_of(section, name)
    ]
    assert page.confirm().status == 302, page.errors or page.text
    after = config_export()
    assert [each for each in before | after if before.get(each) != after.get(each)] == [section.name]
    (old,), (new,) = (
        [each for each in a if each not in b] for a, b in permutations((was, exported(section.name)))
    )
    # The placeholders of secrets follow the object's name.
    fields = [each for each in old | new if each not in section.secrets]
    assert [each for each in fields if old.get(each) != new.get(each)] == [name]


def walk(client, before, section, key, name, ours, theirs):
    newest = ChangeSet.objects.first()
    row = row_by_key(section, key.split()) if key else section.rows().order_by("pk").first()
    clear, secrets = stored_data(section, row), {}
    snapshot(section, row, secrets)
    assert client.get(f"/config/objects/{section.name}/?find=a").status_code == 200
    assert client.get(object_url(section.name), follow=True).status_code == 200
    stale_save_loses_nothing(client, section, row, name, ours, theirs)
    (record,) = ChangeRecord.objects.filter(change_set__gt=newest)
    assert list(record.after) == [name]
    revert_page(client).confirm()
    assert exported(section.name) == before[section.name]

    FormPage(client, object_url(section.name, row.pk, delete="")).save()
    without, page = exported(section.name), revert_page(client)
    assert len(without) == len(before[section.name]) - 1
    assert section.loses in page.text
    asked = {
        field: reduce(
            lambda data, step: data[int(step) if step.isdecimal() else step], field.split("-")[2:], clear
        )
        for field in page.values
        if field.startswith("secret-")
    }
    assert set(asked.values()) == set(secrets.values())
    page.save(**asked)
    assert config_export() == before
    assert stored_data(section, row_by_key(section, key_of(section, clear))) == clear
    revert_page(client).save()  # of that creation
    assert exported(section.name) == without
    records = json.dumps(list(ChangeRecord.objects.values("before", "after")))
    assert not [each for each in secrets.values() if json.dumps(each)[1:-1] in records]


@pytest.mark.slow
@pytest.mark.parametrize("names", [TYPICAL, CASES.keys() - TYPICAL], ids=["typical", "others"])
@pytest.mark.long(unless=["typical"])
def test_each_change_deletion_and_creation_is_reverted(db, tmp_path, subtests, names):
    client = session_client("admin", is_superuser=True)
    fill(tmp_path, user := User.objects.get())
    before = config_export()
    sections = {section.name: section for section in sections_for(user)}
    assert sections.keys() == CASES.keys()
    for name in sorted(names):
        with subtests.test(name), filled.discarded():
            walk(client, before, sections[name], *CASES[name])


@pytest.mark.slow
@pytest.mark.long
def test_each_form_stores_what_its_preview_shows(db, tmp_path, subtests, monkeypatch):
    client = session_client("admin", is_superuser=True)
    fill(tmp_path, user := User.objects.get())
    monkeypatch.setattr(ChangeForm, "always_previews", True)
    before = config_export()
    for section in sections_for(user):
        if not section.editor:
            with subtests.test(section.name), filled.discarded():
                stores_what_it_previews(client, before, section, *CASES[section.name])


@pytest.mark.slow
def test_no_label_is_an_internal_name(db):
    labels = [label_of(section, name) for section in sections_for(SystemActor("")) for name in section.fields]
    assert [each for each in labels if re.search(r"_|\b(pps|bps|Slo|Lan|Wan|Url|Is|Has)\b", each)] == []


@pytest.mark.parametrize("name", [name for name in registry().config_sections if name != "users"])
def test_a_section_has_the_rights_of_its_rest_routes(name):
    section = section_named(name, None)
    path = rest_path(name)
    written = f"{path}{{device}}/" if list(REST[path]) == ["GET"] else path
    method = "POST" if "POST" in REST[written] else "PUT"
    assert (section.reads, section.writes) == (REST[path]["GET"].role, REST[written][method].role)
    assert (bool(section.by_site), section.by_site == "write") == (
        f"GET {path}" in BY_SITE,
        f"{method} {written}" in BY_SITE,
    )
    if section.by_site:
        assert section.site_paths == resolve(path).func.cls.site_paths


@pytest.mark.slow
def test_pages_and_the_list_of_changes_enforce_them(admin, policy):
    local, operator = restricted("admin", "shop"), session_client("operator")
    FormPage(admin, object_url("wan.zone_policies", policy.pk)).add_row(
        "rules", "deny", "any", "sites"
    ).save()
    shared = ChangeSet.objects.first().get_absolute_url()
    for url, statuses in {
        object_url("wan.zone_policies", policy.pk): (403, 403),
        object_url("wan.networks", LanNetwork.objects.first().pk, delete=""): (403, 403),
        "/config/objects/wan.zone_policies/": (403, 200),
        "/config/objects/recipients/": (403, 403),
        shared: (404, 200),
        f"{shared}revert/": (404, 403),
    }.items():
        assert (local.get(url).status_code, operator.get(url).status_code) == statuses, url
    assert admin.get(object_url("users")).status_code == 403
    for url in ("/config/changes/", "/api/v1/config/changes/", "/config/objects/wan.networks/"):
        text = local.get(url).text
        assert ("shop-gw" in text, "depot" in text, "deny" in text) == (True, False, False)
    window = FormPage(local, object_url("maintenance_windows"))
    assert "depot" not in window.page
    assert "restricted" in window.send(reason="r", site="depot", ends_at="2099-01-01T00:00").errors
    window.save(site="shop")
    revert_page(local).save()
    assert exported("maintenance_windows") == []
