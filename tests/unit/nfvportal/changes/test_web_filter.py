"""Lists, exceptions and DNS of a site's web filter, and how the Security tab changes or turns off a function."""

import html
import json
import re

import pytest

from apps.chains.models import Chain, DeploymentRequest, RuleSet, ServerReport
from apps.chains.selectors.readiness import missing_preparation
from apps.chains.services.telemetry import server_samples_ingest
from apps.wan.lan.portal.host_records import host_reports_ingest
from nfvportal.portal.inventory.desired_states import marked_reconcile
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.lists.catalogue import PUBLIC_LISTS
from nfvportal.portal.lists.models import BlockList
from tests.support.chains import devices_answer, server_columns
from tests.support.configuration import apply, exported
from tests.support.devices import desired_spec
from tests.support.form_pages import FormPage
from tests.support.remembered import remembered
from tests.unit.nfvportal.changes.security_tab import (
    BLOCK,
    FILTER,
    FIREWALL,
    GATEWAY,
    IPS,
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

UNBLOCK = BLOCK.replace("block", "unblock")
OFFICE = {"gateway": GATEWAY, "name": "office", "interface": "lan2", "address": "10.78.0.1/24"}


@pytest.fixture(autouse=True)
@remembered
def gateway(admin):
    found = online_gateway()
    apply({"wan.networks": [OFFICE], "block_lists": [{"name": "ads", "entries": "ads.test"}]})
    return found


def params(chain="shop-web-filter"):
    return chains()[chain]["nfs"][0]["params"]


def spec(role):
    marked_reconcile()
    return desired_spec(GATEWAY, role)


def link(admin, title):
    page = admin.get(f"{Site.objects.get(name='shop').get_absolute_url()}security/").text
    return html.unescape(re.findall(rf'href="([^"]+)"[^>]*>\s*{title}\s*<', page)[0])


def with_params(**given):
    return {**FILTER, "params": given}


def test_a_pasted_list_blocks_its_names_and_reports_the_rest(admin):
    text = (
        "# it is no site\n0.0.0.0 dice.test # games site\n||ads.test^\n@@||ok.ads.test^\nnews.test##.box\nzip"
    )
    page = FormPage(admin, BLOCK).send(websites=text)
    assert re.findall(r"Skipped line (\d)", page.text) == ["5", "6"]
    page.confirm()
    assert (params()["blocked"], params()["allowed"]) == (["dice.test", "ads.test"], ["ok.ads.test"])
    assert "select Allow public suffixes" in FormPage(admin, BLOCK).send(websites="zip").errors


@pytest.mark.parametrize(
    ("lines", "expected"),
    [
        (["0.0.0.0 dice.test", "||ads.test^", "cards.test # it is"], ["dice.test", "ads.test", "cards.test"]),
        (["dice.test", "#", "site"], "line 3: “site” is a public suffix"),
        (["news.test##.box"], "line 1: “news.test##.box” only changes"),
        pytest.param(
            [f"site-{number:05}.lists.test" for number in range(65_536)], None, marks=pytest.mark.long
        ),
        (["a.test"] * 65_537, "put more into a block list"),
    ],
    ids=range(5),
)
def test_lines_over_rest_work_or_are_refused(admin, lines, expected):
    attach()
    body = {"name": "web", "attachment": GATEWAY, "rate_pps": 1, "nfs": [with_params(blocked=lines)]}
    response = admin.post("/api/v1/chains/chains/", body, content_type="application/json")
    if isinstance(expected, str):
        assert (response.status_code, expected in response.json()["detail"]) == (400, True)
        return
    apply({"chains.chains": [{"name": "web", "deployed": True}]})
    deploy_requested()
    assert spec("chains.server")["nfs"][0]["params"]["blocked"] == (expected or lines)
    assert spec("wan.gateway")["lan"]["filters"][0]["blocked"] == (expected or lines)


@pytest.mark.long
def test_a_long_paste_and_a_public_list_become_lists_that_specs_only_name(admin):
    FormPage(admin, BLOCK).save(
        websites="\n".join(f"s{number}.test" for number in range(21_000)), lists=["malware"]
    )
    assert params()["lists"] == ["malware", "blocked-websites"]
    assert BlockList.objects.get(name="malware").url == PUBLIC_LISTS["malware"].url
    devices_answer()
    deploy_requested()
    server, lan = spec("chains.server"), spec("wan.gateway")["lan"]
    assert (
        server["lists"]
        == lan["lists"]
        == {"blocked-websites": BlockList.objects.get(name="blocked-websites").current.sha256}
    )
    assert len(json.dumps([server, lan])) < 5000
    assert "waiting The list malware has no entries yet. The rest is live." in tab(admin)


@pytest.mark.parametrize(
    ("given", "fields", "allowed"),
    [
        ({}, {}, {"guests": [], "office": []}),
        ({"networks": ["Guests"]}, {"match": {"proto": "tcp", "dst_port": [443]}}, {"guests": []}),
        (
            {"allowed": ["a.test", "b.test in office"]},
            {},
            {"guests": ["a.test"], "office": ["a.test", "b.test"]},
        ),
        ({"allowed": ["* in office"]}, {}, {"guests": []}),
        ({"filters_dns": False}, {}, None),
        ({"sources": ["10.77.0.9/32"]}, {}, None),
        ({}, {"match": {"dst": "192.0.2.0/24"}}, None),
    ],
)
@pytest.mark.long(unless=["given0"])
def test_the_resolver_filters_the_networks_that_a_filter_covers_whole(given, fields, allowed):
    attach()
    live("web", with_params(lists=["ads"], **given), **fields)
    found = spec("wan.gateway")["lan"].get("filters", [{}])[0].get("allowed")
    assert (found and {name: each for name, each in found.items() if name != "lan"}) == allowed


@pytest.mark.long
def test_the_log_names_website_list_and_entry_and_leads_to_an_exception(admin, gateway):
    attach()
    row = live("web", with_params(lists=["ads"]))
    entry = ["10.77.0.9", "192.0.2.1", "tcp:443", 1, "x.ads.test", "ads.test in the list ads"]
    server_samples_ingest(
        device_id=gateway.pk, columns=server_columns(row, nf=["web/filter", None], drops=[[entry], None])
    )
    query = {
        "at_s": 1e9,
        "source": "10.78.0.9",
        "destination": "10.78.0.1",
        "website": "y.ads.test",
        "reason": entry[5],
        "hit_count": 2,
    }
    host_reports_ingest([(gateway.pk, {name: [value] for name, value in query.items()})])
    text = tab(admin)
    assert (
        "10.77.0.9 x.ads.test 192.0.2.1 tcp:443 1 filter of the chain web ads.test in the list ads Allow"
        in text
    )
    assert (
        "10.78.0.9 y.ads.test 10.78.0.1 DNS 2 the gateway's resolver ads.test in the list ads Allow" in text
    )
    FormPage(admin, link(admin, "Allow")).save()
    assert params("web")["allowed"] == ["x.ads.test in guests"]
    deploy_requested()
    assert spec("chains.server")["nfs"][-1]["params"]["allowed"] == ["x.ads.test in 10.77.0.0/24"]


@pytest.mark.long
def test_a_name_below_a_blocked_domain_is_unblocked_and_blocked_again(admin):
    attach()
    live("web", with_params(blocked=["0.0.0.0 games.test video.test # typed"]))
    FormPage(admin, UNBLOCK).save(others="support.games.test\nvideo.test")
    assert (params("web")["blocked"], params("web")["allowed"]) == (["games.test"], ["support.games.test"])
    deploy_requested()
    assert (
        "stays, and wins over this block" in FormPage(admin, BLOCK).send(websites="x.support.games.test").text
    )
    FormPage(admin, BLOCK).save(websites="support.games.test")
    assert params("web")["allowed"] == []


@pytest.mark.long
def test_the_tab_changes_and_turns_off_what_it_turned_on(admin):
    sections = ("devices", "chains.attachment_points", "chains.chains")
    before = list(map(exported, sections))
    FormPage(admin, BLOCK).save(websites="games.test", networks=["guests"])
    deploy_requested()
    FormPage(admin, link(admin, "Change web filter")).save(
        blocked="", lists=["ads"], networks=["office"], on_failure="open"
    )
    assert (params(), chains()["shop-web-filter"]["match"]) == (
        {"lists": ["ads"], "blocks_quic": True},
        {"networks": ["office"]},
    )
    assert exported("chains.attachment_points")[0]["on_failure"] == "open"
    deploy_requested()
    assert "line 1" in FormPage(admin, link(admin, "Change web filter")).send(allowed="a b c").errors
    misspelt = FormPage(admin, link(admin, "Change web filter")).send(allowed="a.test in gests")
    assert "has no network gests" in misspelt.text
    running = list(map(exported, sections))
    FormPage(admin, link(admin, "Turn off web filter")).save()
    assert list(map(exported, sections)) == before
    assert "filters" not in spec("wan.gateway")["lan"]
    revert(admin)
    assert list(map(exported, sections)) == running


@pytest.mark.long
def test_an_ips_is_made_less_strict_and_then_removed_from_a_shared_chain(admin):
    attach()
    live("edge", FIREWALL)
    FormPage(admin, PREVENT).save(drop_severity="low")
    deploy_requested()
    FormPage(admin, link(admin, "Change intrusion prevention")).save(
        drop_severity="high", networks=["guests"]
    )
    assert (functions("edge")[1], chains()["edge"]["nfs"][1]["params"]["drop_severity"]) == (
        ("suricata_ips", ["guests"]),
        "high",
    )
    deploy_requested()
    FormPage(admin, link(admin, "Turn off intrusion prevention")).save()
    assert functions("edge") == [("firewall", None)]


@pytest.mark.long
def test_an_empty_rule_set_holds_up_no_website_block(admin):
    attach()
    FormPage(admin, PREVENT).save()
    assert missing_preparation(chains()["shop-ips"]) == "The rule set et-open has no rules yet."
    FormPage(admin, BLOCK).save(websites="games.test")
    devices_answer()
    assert [missing_preparation(each) for each in chains().values()] == [""]
    deploy_requested()
    nfs = {nf["type"]: nf["params"] for nf in spec("chains.server")["nfs"]}
    assert (nfs["url_filter"]["blocked"], nfs["suricata_ips"]["rule_sets"]) == (["games.test"], [])
    assert "guests web-filter (shop-ips) –" in tab(admin), "an IPS without rules protects nothing"
    assert RuleSet.objects.get().current is None


def test_a_missing_suricata_holds_up_no_website_block(admin):
    attach()
    ServerReport.objects.update(types=[])
    FormPage(admin, PREVENT).save()
    FormPage(admin, BLOCK).save(websites="games.test")
    assert set(DeploymentRequest.objects.values_list("chain__name", flat=True)) == {
        "shop-ips",
        "shop-web-filter",
    }
    assert [len(each.definition["nfs"]) for each in Chain.objects.all()] == [1, 1]


def test_an_ips_sees_queries_to_the_gateway_unless_a_nat_is_in_the_way(admin):
    attach()
    live("wall", {**FIREWALL, "params": {"default": "deny"}})
    assert "resolver_ingress" not in spec("chains.classifier")
    live("edge", IPS)
    assert {"lan1", "lan2"} <= set(spec("chains.classifier")["resolver_ingress"])
    (wall,) = [nf for nf in spec("chains.server")["nfs"] if nf["type"] == "firewall"]
    assert {"10.77.0.1", "10.78.0.1"} <= set(wall["params"]["resolvers"])
    live("hide", NAT, match={"networks": ["guests"]})
    assert {"lan1", "lan2"} & set(spec("chains.classifier")["resolver_ingress"]) == {"lan2"}
    assert "guests DNS to the gateway is not inspected: nat could change or drop it." in tab(admin)
