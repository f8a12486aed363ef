"""``nfvportal netbox``."""

import io
import json

import pytest
from django.core.management import CommandError, call_command

from nfvportal.portal.audit.models import AuditEntry
from nfvportal.portal.config.netbox.models import Source
from nfvportal.portal.config.services import config_export
from nfvportal.portal.inventory.models import Device, Interface, Link, Site
from tests.support.configuration import apply, traces
from tests.unit.nfvportal.netbox.mock import V1_TOKEN, V2_TOKEN, two_sites

pytestmark = pytest.mark.django_db


def command(*arguments):
    output = io.StringIO()
    call_command(*arguments, stdout=output, stderr=io.StringIO())
    return output.getvalue()


@pytest.fixture
def run(netbox, monkeypatch):
    two_sites(netbox)
    monkeypatch.setenv("NETBOX_TOKEN", V2_TOKEN)
    return lambda verb, *more: command("netbox", verb, "--url", netbox.url, "--role", "router=gateway", *more)


def test_preview_apply_and_repeat(run, netbox):
    preview = run("diff")
    assert "+ links telco-de-4711" in preview
    assert (
        "Skipped device <b>PDU</b> at Porto: the role pdu is not mapped to a kind\nPreview: 7 created"
        in preview
    )
    with pytest.raises(SystemExit, match="3"):
        run("diff", "--exit-code")
    assert not Site.objects.exists()
    assert "Applied: 7 created" in run("apply", "--digest", json.loads(run("diff", "--json"))["digest"])
    assert AuditEntry.objects.get(action="config.apply").subject == f"NetBox {netbox.url}"
    before = traces()
    assert run("apply").endswith("No changes: 7 unchanged.\n")
    assert traces() == before


def test_import_keeps_other_fields_and_deletes_nothing(run, netbox):
    run("apply")
    apply(
        {
            "sites": [{"name": "lyon"}, {"name": "porto", "latitude": 41.15}],
            "devices": [{"name": "porto-gw", "note": "Rack 2"}],
            "links": [{"name": "telco-de-4711", "delay_ms": 21}],
        }
    )
    netbox.tables["circuits/circuits"][0]["commit_rate"] = 80_000
    netbox.tables["ipam/ip-addresses"].pop(1)
    assert "0 created, 2 updated, 0 deleted" in run("apply")
    assert Link.objects.values_list("capacity_bps", "delay_ms").get() == (80_000_000, 21)
    assert Interface.objects.get(device__name="berlin-gw").addresses == ["198.51.100.1/30"]
    assert (Device.objects.get(name="porto-gw").note, Site.objects.get(name="porto").latitude) == (
        "Rack 2",
        41.15,
    )
    before = config_export()
    netbox.tables.clear()
    run("apply")
    assert config_export() == before


def test_failure_stores_nothing(run, netbox):
    netbox.circuit("dsl", netbox.tables["dcim/interfaces"][1], commit_rate=1000)
    with pytest.raises(CommandError, match="links telco-dsl: b: there is no interface hq:wan0"):
        run("apply", "--hub-interface", "hq:wan0")
    netbox.answer = lambda endpoint, _: endpoint.startswith("circuits/") and (403, {}, {"detail": "No."})
    with pytest.raises(CommandError, match="denied access to circuits/circuits"):
        run("apply")
    assert not Site.objects.exists()


def test_export_is_a_configuration_file(run, tmp_path):
    (tmp_path / "netbox.yaml").write_text(run("export"))
    assert "Applied: 7 created" in command("config", "apply", str(tmp_path))
    assert "No changes" in run("diff")


def test_token_from_a_file_or_a_stored_source(run, netbox, monkeypatch, tmp_path):
    monkeypatch.delenv("NETBOX_TOKEN")
    with pytest.raises(CommandError, match="set NETBOX_TOKEN or use --token-file"):
        run("diff")
    (tmp_path / "token").write_text(f"{V1_TOKEN}\n")
    assert "Preview: 3 created" in run("diff", "--token-file", str(tmp_path / "token"), "--site", "berlin")
    Source.objects.create(name="main", url=netbox.url, token=V1_TOKEN, roles={"router": "gateway"})
    assert "Applied: 7 created" in command("netbox", "apply", "--source", "main")
    with pytest.raises(CommandError, match="--tag: cannot be combined"):
        command("netbox", "diff", "--source", "main", "--tag", "a")
    with pytest.raises(CommandError, match="stored sources: main"):
        command("netbox", "diff", "--source", "other")


@pytest.mark.parametrize(
    ("option", "value", "cause"),
    [
        ("--role", "pdu", "such as router=gateway"),
        ("--role", "pdu=toaster", "one of host, gateway"),
        ("--role", "router=server", "two kinds"),
        ("--tag", "", "must not be empty"),
        ("--hub-interface", "wan0", "hq-gw:wan0"),
    ],
)
def test_wrong_options_send_no_request(run, netbox, option, value, cause):
    with pytest.raises(CommandError, match=cause):
        run("apply", option, value)
    assert netbox.requests == []
