"""Diff, apply and prune."""

import threading

import pytest
from django.db import connection, transaction
from django.test.utils import CaptureQueriesContext

from nfvportal.common.errors import InvalidInputError
from nfvportal.plugins.registry import registry
from nfvportal.portal.audit.models import AuditEntry
from nfvportal.portal.config.bundle import bundle_read
from nfvportal.portal.config.outcome import ConfigError
from nfvportal.portal.config.services import config_apply, config_diff, config_export, config_lock
from nfvportal.portal.inventory.models import Device, DeviceMark, Interface, Link, Site
from nfvportal.portal.notices.models import Silence
from tests.unit.nfvportal.config.documents import NETWORK, apply, branches, changed, errors, exported

pytestmark = pytest.mark.django_db
WINDOW = "maintenance_windows: [{reason: work, site: porto, starts_at: %s, ends_at: 2030-01-02T00:00Z}]\n"


def test_apply_is_audited_and_a_second_one_writes_nothing():
    assert apply(NETWORK, source="net.yml").summary() == "7 created, 0 updated, 0 deleted, 0 unchanged"
    assert (Link.objects.get().capacity_bps, Link.objects.get().a.mac) == (50_000_000, "02:00:5e:10:00:01")
    entries = list(AuditEntry.objects.values_list("actor", "action", "subject"))
    assert entries[0] == ("test", "config.apply", "net.yml")
    assert ("test", "inventory.link_create", "fibre") in entries
    with CaptureQueriesContext(connection) as queries:
        assert apply(NETWORK).counts() == {"created": 0, "updated": 0, "deleted": 0, "unchanged": 7}
    assert not [query for query in queries if query["sql"].startswith(("INSERT", "UPDATE", "DELETE"))]


def test_diff_reports_the_changes_of_the_apply_and_has_no_effect(django_capture_on_commit_callbacks):
    before = exported()
    with django_capture_on_commit_callbacks() as callbacks:
        preview = apply(NETWORK, is_dry_run=True)
    assert (callbacks, exported()) == ([], before)
    assert not AuditEntry.objects.exists()
    assert not DeviceMark.objects.exists()
    with django_capture_on_commit_callbacks() as callbacks:
        assert apply(NETWORK, digest=preview.digest()) == preview
    assert callbacks


def test_update_changes_only_the_given_fields():
    apply(NETWORK)
    (change,) = apply("links: [{name: fibre, delay_ms: 7, kind: wan, tunnel_port: null}]").changes
    assert change.before == {"delay_ms": None, "tunnel_port": 40000}
    assert change.after == {"delay_ms": 7.0, "tunnel_port": None}
    assert Link.objects.get().capacity_bps == 50_000_000


def test_digest_rejects_changes_that_were_not_previewed():
    apply(NETWORK)
    text = "sites: [{name: hq, title: New}]"
    digest = apply(text, is_dry_run=True).digest()
    Site.objects.filter(name="hq").update(title="Changed meanwhile")
    assert errors(text, digest=digest) == ["the changes differ from the preview; preview them again"]


def test_all_errors_are_reported_with_their_lines_but_not_their_consequences(
    django_capture_on_commit_callbacks,
):
    text = """\
sites:
  - name: good
  - name: north
    latitude: 91
  - name: good
  - title: No name
  - {name: typo, titel: x}
devices:
  - {name: a, site: north, kind: gateway}
  - {name: b, site: nowhere, kind: gateway}
  - {name: c, site: good, kind: gateway}
  - just-a-name
linsk: []
interfaces:
"""
    with django_capture_on_commit_callbacks() as callbacks:
        found = errors(text)
    expected = [
        "net.yml line 4: sites north: latitude: ",
        "net.yml line 5: sites good: is defined twice; the first is at net.yml line 2",
        "net.yml line 6: sites #4: name: is required",
        "net.yml line 7: sites typo: titel: is not a known field; did you mean title?",
        "net.yml line 10: devices b: site: there is no site nowhere",
        "net.yml line 12: devices #4: must be a mapping",
        "net.yml line 13: linsk: is not a known section; did you mean links?",
        "net.yml line 14: interfaces: must be a list",
    ]
    assert [line[: len(start)] for line, start in zip(found, expected, strict=True)] == expected
    assert callbacks == []


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("links: [{name: fibre, capacity_bps: 50.000}]", "line 1: links fibre: capacity_bps: "),
        ("links: [{name: fibre, delay_ms: [1]}]", "links fibre: delay_ms: "),
        ("links: [{name: fibre, b: 'porto-gw:wan0'}]", "links fibre: b: must be on a different device"),
        ('sites: [{name: "a\\0b"}]', "sites #1: name: must be text"),
        ('devices: [{name: hq-gw, site: "\\0"}]', "devices hq-gw: site: "),
        ("devices: [{name: hq-gw, roles: [unknown.role]}]", "devices hq-gw: roles: "),
        ("devices: [{name: hq-gw, site: {a: b}}]", "devices hq-gw: site: "),
        ("version: 2\nsites: []", "line 1: version: must be 1"),
        ("sites:\n  - name: a\n title: b", "net.yml line 3: "),
        ("- name: a", "must be a mapping of sections"),
        ("# nothing", "the input has no configuration section"),
    ],
)
def test_bad_input_is_rejected(text, expected):
    apply(NETWORK)
    (line,) = errors(text)
    assert expected in line


def test_text_that_looks_like_another_type_survives_a_round_trip():
    apply(
        "sites: [{name: 1.10, title: no}, {name: 007, title: 1e3}]\ndevices: [{name: 10, site: 1.10, kind: host}]"
    )
    assert list(Site.objects.values_list("name", "title")) == [("007", "1e3"), ("1.10", "no")]
    assert not apply(exported()).changes


def test_files_are_merged_and_a_duplicate_names_both():
    files = [("a.yml", "sites: [{name: a}]"), ("b.json", '{"sites": [\n{"name": "b"},\n{"name": "a"}]}')]
    with pytest.raises(
        ConfigError, match=r"b.json line 3: sites a: is defined twice; the first is at a.yml line 1"
    ):
        config_apply(bundle_read(files), actor="test")


def test_section_of_a_disabled_app_is_explained(monkeypatch):
    monkeypatch.delitem(registry().apps, "wan")
    monkeypatch.delitem(registry().config_sections, "wan.site_pairs", raising=False)
    (line,) = errors("wan.site_pairs: []")
    assert "belongs to the app wan, which is disabled" in line


def test_automatic_tunnel_ports_avoid_listed_ones_and_are_kept():
    document = branches(3)
    document["links"][2]["tunnel_port"] = 40000
    config_apply(document, actor="test")
    assert dict(Link.objects.values_list("name", "tunnel_port")) == {"b0": 40001, "b1": 40002, "b2": 40000}
    assert not config_apply(branches(3), actor="test").changes


def test_maintenance_window_is_matched_in_any_time_zone():
    apply(NETWORK + WINDOW % "2030-01-01T00:00Z")
    assert not apply(WINDOW % "2030-01-01T02:00+02:00").changes
    twin = Silence.objects.get()
    twin.pk = None
    twin.save(force_insert=True)
    assert len(config_export()["maintenance_windows"]) == 1
    Silence.objects.filter(pk=twin.pk).update(kinds=["inventory"])
    with pytest.raises(InvalidInputError, match="two objects have this reason, site, starts_at"):
        config_export()


def test_only_prune_deletes_and_only_in_the_listed_sections():
    apply(NETWORK)
    assert not apply("links: []").changes
    assert changed(apply("links: []", prune=True)) == ["delete links fibre"]
    assert (Site.objects.count(), Device.objects.count(), Interface.objects.count()) == (2, 2, 2)


def test_prune_never_cascades_into_an_omitted_section():
    apply(NETWORK)
    apply("links: []", prune=True)
    assert errors("devices: [{name: hq-gw}]", prune=True) == [
        "devices porto-gw: cannot be pruned: it is used by interfaces porto-gw:wan0; change or prune these too"
    ]


def test_prune_frees_unique_values_and_follows_moves():
    apply(NETWORK)
    text = NETWORK.replace("name: fibre", "name: fiber").replace("name: porto}", "name: lisbon}")
    assert changed(apply(text.replace("site: porto", "site: lisbon"), prune=True)) == [
        "create sites lisbon",
        "delete sites porto",
        "update devices porto-gw",
        "create links fiber",
        "delete links fibre",
    ]


@pytest.mark.slow
def test_pruning_most_of_a_large_section_needs_force():
    config_apply({"sites": [{"name": f"s{number}"} for number in range(22)]}, actor="test")
    text = "sites: [{name: s0}]"
    assert "deletes 21 of 22 objects" in apply(text, prune=True, is_dry_run=True).warnings[0]
    assert "deletes 21 of 22 objects" in errors(text, prune=True)[0]
    assert apply(text, prune=True, force=True).counts()["deleted"] == 21


def test_prune_can_be_limited_to_given_objects():
    config_apply({"sites": [{"name": name} for name in "abc"]}, actor="test")
    outcome = config_apply({"sites": [{"name": "a"}]}, actor="test", prune_only={"sites": [("a",), ("b",)]})
    assert changed(outcome) == ["delete sites b"]


def test_unchanged_and_single_objects_cost_the_same_queries_at_any_size():
    def counts(size):
        config_apply(branches(size), actor="test")
        found = []
        for document in (branches(size), {"links": [{"name": "b0", "delay_ms": size}]}):
            with CaptureQueriesContext(connection) as queries:
                config_diff(document, actor="test")
            found.append(len(queries))
        return found

    assert counts(2) == counts(20)


@pytest.mark.django_db(transaction=True)
def test_applies_run_one_at_a_time():
    is_waiting, outcomes = threading.Event(), []

    def second():
        outcomes.append(apply("sites: [{name: a}]", progress=lambda done, total: is_waiting.set()))
        connection.close()

    thread = threading.Thread(target=second)
    with transaction.atomic():
        config_lock()
        thread.start()
        assert is_waiting.wait(30)
        assert changed(apply("sites: [{name: a}]")) == ["create sites a"]
    thread.join(30)
    assert outcomes[0].summary() == "0 created, 0 updated, 0 deleted, 1 unchanged"
