"""The Security tab, its drop log, and its guided tasks."""

import re

import pytest
from django.utils import timezone

from apps.chains.models import (
    AttachmentPoint,
    Chain,
    ChainDrop,
    Deployment,
    DeploymentRequest,
    RuleSet,
    ServerReport,
)
from apps.chains.selectors.protection import protection_of
from apps.chains.selectors.readiness import missing_preparation
from apps.chains.services.telemetry import server_samples_ingest
from apps.wan.history.portal.models import DeniedConnection, LanHost
from apps.wan.lan.portal.models import LanSettings
from nfvportal.portal.config.models import ChangeSet
from nfvportal.portal.inventory.models import Device, Site
from tests.support.chains import agent_event, devices_answer, server_columns
from tests.support.configuration import apply, exported
from tests.support.devices import desired_spec
from tests.support.form_pages import FormPage
from tests.support.remembered import remembered
from tests.unit.nfvportal.changes.edit_pages import restricted
from tests.unit.nfvportal.changes.security_tab import (
    BLOCK,
    FILTER,
    FIREWALL,
    GATEWAY,
    GUESTS,
    IPS,
    MONITOR,
    NAT,
    PREVENT,
    attach,
    chains,
    deploy_requested,
    functions,
    live,
    online_gateway,
    revert,
    tab,
)


@pytest.fixture(autouse=True)
@remembered
def gateway(admin):
    return online_gateway()


@pytest.mark.long
def test_a_gateway_without_chains_gets_all_it_needs_and_a_revert_removes_it(admin):
    before = [exported(name) for name in ("devices", "chains.attachment_points", "chains.chains")]
    page = FormPage(admin, BLOCK).save(
        websites="https://WWW.Games.test/play\n*.bücher.test", networks=["guests"]
    )
    assert page.location.endswith("/security/")
    point, made = AttachmentPoint.objects.get(), chains()["shop-web-filter"]
    assert (point.mode, point.covers_all_networks, point.on_failure) == ("routed", True, "closed")
    assert made["match"] == {"networks": ["guests"]}
    assert made["nfs"][0]["params"] == {
        "blocked": ["www.games.test", "xn--bcher-kva.test"],
        "blocks_quic": True,
    }

    assert "shop-gw is preparing its first chain" in tab(admin)
    devices_answer(ok=False, error="numba is missing. The agent is installing numba", role="chains.server")
    assert "waiting shop-gw: numba is missing. The agent is installing numba." in tab(admin)
    devices_answer()
    deploy_requested()
    assert missing_preparation(made) == ""

    revert(admin)
    assert [exported(name) for name in ("devices", "chains.attachment_points", "chains.chains")] == before


@pytest.mark.long
def test_a_wider_chain_is_extended_for_these_networks_only_and_before_its_nat(admin):
    attach()
    live("edge", FIREWALL, NAT)
    FormPage(admin, BLOCK).save(websites="games.test", networks=["guests"])
    assert chains().keys() == {"edge"}
    assert functions("edge") == [("firewall", None), ("url_filter", ["guests"]), ("nat", None)]
    deploy_requested()

    def sources():
        devices_answer()
        (found,) = [nf for nf in desired_spec(GATEWAY, "chains.server")["nfs"] if nf["type"] == "url_filter"]
        return found["params"]["sources"]

    assert sources() == ["10.77.0.0/24"]
    apply({"wan.networks": [GUESTS | {"address": "10.78.0.1/24"}]})
    assert sources() == ["10.78.0.0/24"]

    FormPage(admin, BLOCK).save(websites="video.test, games.test", networks=["guests"])
    assert chains()["edge"]["nfs"][1]["params"]["blocked"] == ["games.test", "video.test"]
    deploy_requested()
    revert(admin)
    assert chains()["edge"]["nfs"][1]["params"]["blocked"] == ["games.test"]
    assert DeploymentRequest.objects.get().chain_version == Chain.objects.get().version


def test_narrower_chains_stay_as_they_are(admin):
    attach()
    live("mail", FIREWALL, match={"proto": "tcp", "dst_port": [25]})
    live("guest-web", FILTER, match={"networks": ["guests"]})
    before = chains()
    FormPage(admin, BLOCK).save(websites="games.test")
    after = chains()
    assert (after.pop("shop-web-filter")["match"], after) == ({}, before)


@pytest.mark.long
def test_an_ips_that_the_traffic_passes_gets_the_settings_and_no_copy(admin):
    attach()
    live("edge", FIREWALL, IPS)
    live("count", MONITOR, match={"networks": ["guests"]})
    page = FormPage(admin, PREVENT).send(networks=["guests"], drop_severity="low")
    assert "The new settings of ips apply to all its traffic in the chain edge." in page.text
    page.confirm()
    assert [functions(name) for name in sorted(chains())] == [
        [("monitor", None)],
        [("firewall", None), ("suricata_ips", None)],
    ]
    params = chains()["edge"]["nfs"][1]["params"]
    assert (params["rule_sets"], params["drop_severity"]) == ([RuleSet.objects.get().name], "low")
    deploy_requested()
    assert "waiting The rule set et-open has no rules yet. The rest is live." in tab(admin)


@pytest.mark.parametrize(
    ("nfs", "match", "expected"),
    [
        ([IPS], {"networks": ["guests"]}, {"old": ({}, [], None)}),
        ([{**IPS, "params": {"networks": ["guests"]}}], {}, {"old": ({}, [], [])}),
        (
            [IPS, FIREWALL],
            {"networks": ["guests"]},
            {"old": ({"networks": ["guests"]}, ["shop-ips"], None), "shop-ips": ({}, [], None)},
        ),
    ],
)
@pytest.mark.long(unless=["nfs0"])
def test_no_network_passes_two_copies_after_an_ips_is_turned_on_for_all(admin, nfs, match, expected):
    attach()
    live("old", *nfs, match=match)
    FormPage(admin, PREVENT).save()
    found = {name: (each["match"], each["skips"], functions(name)[0][1]) for name, each in chains().items()}
    assert found == expected


def test_a_new_ips_has_the_declared_defaults(admin):
    FormPage(admin, PREVENT).save()
    (nf,) = chains()["shop-ips"]["nfs"]
    assert (nf["is_mptcp_aware"], nf["params"]["drop_severity"]) == (True, "high")
    assert nf["params"]["applies_to_open_flows"] is True


def test_the_tab_shows_what_each_network_passes(admin):
    office = {"gateway": GATEWAY, "name": "office", "interface": "lan2", "address": "10.78.0.1/24"}
    apply(
        {
            "wan.networks": [
                office,
                office | {"name": "phones", "interface": "lan3", "address": "10.79.0.1/24"},
            ]
        }
    )
    attach(skipped_networks=["phones"])
    live("edge", FIREWALL, {**FILTER, "params": {"blocked": ["a.test"], "networks": ["office"]}})
    live("count", MONITOR, match={"networks": ["guests"]}, skips=["edge"])
    live("mail", FIREWALL, match={"proto": "tcp", "dst_port": [25]})
    found = {
        each.network: (each.always, each.partly, each.never)
        for each in protection_of(Device.objects.get(name=GATEWAY))
    }
    assert found["guests"] == (["count (count)"], ["wall (mail)"], ["wall (edge)"])
    assert found["office"] == (["wall (edge)", "filter (edge)"], ["wall (mail)"], [])
    text = tab(admin)
    for shown in (
        "except the traffic of count",
        "office wall (edge) → filter (edge) wall (mail)",
        "phones not inspected",
    ):
        assert shown in text
    Deployment.objects.update(status="applying")
    assert "Protection by network" not in tab(admin), "the gateway has not confirmed the chains yet"


def test_a_missing_suricata_is_installed_or_named(admin):
    FormPage(admin, PREVENT).save()
    devices_answer()
    definition = chains()["shop-ips"]
    definition["nfs"][0]["params"].pop("rule_sets")
    row = {"name": "suricata_ips", "kind": "program", "source": "", "declaration": ""}
    report = ServerReport.objects.create(
        device=Device.objects.get(name=GATEWAY), types=[row | {"error": "too old"}]
    )
    assert missing_preparation(definition).startswith("shop-gw: too old. Install Suricata 7 or 8")
    devices_answer(ok=False, error="The agent could not install suricata", role="chains.suricata")
    assert missing_preparation(definition) == "shop-gw: The agent could not install suricata."
    report.types = [row | {"error": ""}]
    report.save()
    assert missing_preparation(definition) == ""


def test_a_skipped_network_is_inspected_with_a_warning(admin):
    attach(skipped_networks=["guests"])
    live("edge", FIREWALL)
    assert "These networks skip the chains: guests." in tab(admin)
    page = FormPage(admin, BLOCK).send(websites="games.test", networks=["guests"])
    assert "guests at shop-gw will also pass edge." in page.text
    page.confirm()
    assert AttachmentPoint.objects.get().skipped_networks == []


def test_a_tag_selects_sites_and_those_without_the_network_are_named(admin):
    Site.objects.update(tags=["retail"])
    page = FormPage(admin, BLOCK.partition("?")[0]).send(
        websites="games.test", tag="retail", networks=["guests"]
    )
    assert re.search(r"\S+-gw has no network guests\.", page.text)
    page.confirm()
    assert chains().keys() == {"shop-web-filter"}


@pytest.mark.parametrize(
    ("fields", "error"),
    [
        ({"websites": "<b>"}, "is not a name such as example.com"),
        ({"websites": ""}, "Enter a website, or select a list"),
        ({"site": "nowhere"}, "There is no site"),
        ({"site": ""}, "Enter a site"),
        ({"networks": ["other"]}, "None of these sites has one of these networks"),
    ],
)
def test_bad_input_changes_nothing(admin, fields, error):
    assert error in FormPage(admin, BLOCK).send(**{"websites": "games.test"} | fields).errors
    assert not AttachmentPoint.objects.exists()


def test_unapplied_edits_stop_a_task(admin):
    attach()
    live("edge", FILTER)
    page = FormPage(admin, BLOCK)
    apply({"chains.chains": [{"name": "edge", "rate_pps": 7}]})
    assert "saved changes that are not live" in page.send(websites="games.test").errors


@pytest.mark.long
def test_one_log_has_the_drops_of_zones_and_chains_by_host_name(admin, gateway):
    attach()
    row, now = live("edge", FIREWALL), timezone.now()
    LanHost.objects.create(gateway=gateway, key="k", name="phone", addresses=["10.77.0.9"], seen_at=now)
    ends = {"source": "10.77.0.9", "destination": "192.0.2.1"}
    DeniedConnection.objects.create(
        gateway=gateway, first_at=now, at=now, service="tcp:25", rule="a rule", packet_count=1, **ends
    )

    def report(*entry):
        columns = server_columns(row, nf=["edge/wall", None], drops=[[list(entry)], None])
        server_samples_ingest(device_id=gateway.pk, columns=columns)

    for _ in range(2):
        report(*ends.values(), "tcp:23", 3)
    report("<b>", "192.0.2.1", "tcp:23", 1)
    alert = {
        "nf": "ips",
        "signature": "Worm",
        "proto": "udp",
        "src": "10.77.0.9",
        "dst": "192.0.2.1",
        "dst_port": 9,
    }
    event = agent_event("chains.nf_alert", is_blocked=True, **alert)
    type(event).objects.filter(pk=event.pk).update(subject="edge")
    text = tab(admin)
    assert text.index("Service chains") < text.index("Zone policy") < text.index("Drop log")
    for entry in ("tcp:25 1 a rule", "tcp:23 6 wall of the chain edge", "udp:9 1 ips of the chain edge Worm"):
        assert f"phone 10.77.0.9 192.0.2.1 {entry}" in text

    text = tab(restricted("admin", "shop"))
    assert ("a rule" in text, "edge" in text, "Block websites" in text) == (True, False, False)

    ChainDrop.objects.all().delete()
    apply({"wan.lan_settings": [{"gateway": GATEWAY, "counts_usage": False}]})
    assert not LanSettings.objects.get(gateway=gateway).counts_usage
    report(*ends.values(), "tcp:23", 3)
    assert not ChainDrop.objects.exists()
    assert "Drops are logged only while usage is recorded." in tab(admin)


@pytest.mark.long
def test_a_website_is_unblocked_after_later_changes(admin):
    FormPage(admin, BLOCK).save(websites="games.test video.test")
    block = ChangeSet.objects.latest("pk")
    deploy_requested()
    unblock = BLOCK.replace("block", "unblock")
    assert "Unblock websites" in tab(admin)
    assert "No entry blocks news.test itself" in FormPage(admin, unblock).send(others="news.test").text
    FormPage(admin, unblock).save(websites=["games.test"])
    assert chains()["shop-web-filter"]["nfs"][0]["params"] == {"blocked": ["video.test"], "blocks_quic": True}
    assert "Revert the later change first" in FormPage(admin, f"{block.get_absolute_url()}revert/").text
    deploy_requested()
    FormPage(admin, unblock).save(others="video.test")
    assert chains()["shop-web-filter"]["nfs"][0]["params"] == {"blocked": [], "blocks_quic": False}
    assert "Unblock websites" not in tab(admin)


def test_the_first_chain_of_a_gateway_needs_no_knowledge_of_its_ports(admin):
    page = admin.get(f"{Site.objects.get(name='shop').get_absolute_url()}security/").text
    (link,) = re.findall(r'href="([^"]+)"[^>]*>\s*New chain', page)
    assert f'href="/chains/new/?attachment={GATEWAY}"' in FormPage(admin, link).send().page
    point = AttachmentPoint.objects.get()
    assert (point.mode, point.lan_interface, point.wan_interface) == ("routed", "lan0", "")
