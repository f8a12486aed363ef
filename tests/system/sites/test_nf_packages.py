"""NF packages that are installed only on a device, whose agent runs from the portal's archive."""

import os
import shutil
from urllib.parse import urljoin

import pytest
from playwright.sync_api import expect

from apps.wan.pairs.engine.pair_verdict import WORKING
from tests import CHECKOUT
from tests.bed.agents import with_packages
from tests.bed.boxes import BOX_WEB, cable_box, enrol_box
from tests.bed.faults import unplugged
from tests.bed.network import inside
from tests.bed.pages import watched_page
from tests.bed.processes import run
from tests.bed.traffic import mirrored
from tests.support.chromium import chromium, chromium_path
from tests.support.nf_packages import BROKEN, FAULTY, Environment, write_distribution
from tests.support.waiting import wait_until
from tests.system.chain_checks import CLOSED, OPEN
from tests.system.pages.chain_editor import save_new

pytestmark = pytest.mark.long

DEVICE, LINK = "edge", "b2-dsl"


def answers(port):
    return bool(mirrored(f"{DEVICE}-client", BOX_WEB, port))


@pytest.fixture(scope="module", autouse=True)
def edge(file_bed, tmp_path_factory):
    """The packages are installed while the agent runs."""
    bed, operator = file_bed, file_bed.operator
    environment = Environment(tmp_path_factory.mktemp("edge"))
    cable_box(DEVICE)
    bed.serve(f"{DEVICE}-web", "mirror")
    enrol_box(bed, DEVICE, *with_packages(environment.python))
    device = operator.wait_attached(DEVICE)
    (environment.python.parents[1] / "search.yaml").write_text("extends: ngrep\ntype: search\n")
    write_distribution(environment.packages, {"passive": FAULTY["passive"], "no_import": BROKEN["no_import"]})
    bed.outside(environment.install, CHECKOUT / "examples/link_guard")
    operator.wait_rows("chains/nf-types/", "link_guard")
    yield environment
    operator.detach(device)


@pytest.fixture
def page(bed):
    if chromium_path() is None:
        pytest.skip("needs Chromium")
    with chromium() as browser, watched_page(browser, bed.portal.url) as watched:
        watched.expected += ["status of 400", "Cross-Origin-Opener-Policy"]
        watched.log_in("admin", bed.portal.password, then="/chains/catalogue/")
        yield watched.page


def create_in_editor(page, url):
    page.goto(urljoin(url, "/chains/new/"))
    page.locator('.palette-item[data-type="link_guard"]').get_by_role("button").click()
    expect(page.locator(".nf-card")).to_contain_text("needs parameters")
    page.locator(".nf-card .nf-main").click()
    page.get_by_role("textbox", name="Name", exact=True).fill("guarded")
    page.get_by_label("Attachment point").select_option(DEVICE)
    page.get_by_label("WAN link").fill(LINK)
    page.get_by_label("While the link's state is unknown").select_option("block")
    page.get_by_label("Bulk ports").fill(f"{CLOSED}, 70000")
    expect(page.locator('[data-field="nfs[0].params.ports"] .field-error')).to_contain_text("up to 65535")
    page.get_by_label("Bulk ports").fill(f"{CLOSED}, 873")
    save_new(page, "guarded")


def test_the_example_follows_a_wan_link(bed, operator, page):
    expect(page.locator('tr[data-key="link_guard"]')).to_contain_text("nfvportal-link-guard 1.0.0")
    expect(page.locator("#load-errors")).to_contain_text("No module named 'a_missing_library'")
    create_in_editor(page, bed.portal.url)
    operator.apply("guarded")
    wait_until(lambda: answers(CLOSED), "the NF learns that the link is up")
    with unplugged(DEVICE, "mgmt"):
        bed.restart_with_nfs(DEVICE)
        wait_until(lambda: answers(CLOSED), "the view keeps its value without the portal")

    operator.wait(lambda: operator.states()["b2-fiber"] in WORKING, "the other link works")
    drain = operator.post("interfaces/actions/wan.drain_link/", {"link": LINK})
    operator.wait(
        lambda: not answers(CLOSED) and operator.rows("chains/chains/guarded/alerts/"),
        "bulk traffic is blocked",
    )
    wait_until(lambda: answers(OPEN), "other traffic passes")
    operator.wait_rows("events/?type=chains.nf_event", "bulk_blocked")
    page.get_by_role("tab", name="Counters").click()
    expect(page.locator("#nf-counters")).to_contain_text("blocked_packets")
    operator.post(f"interfaces/runs/{drain['id']}/undo/", {})
    operator.run_job("chains/chains/guarded/remove")


def test_faulty_nfs_are_contained_and_named(operator):
    reasons = {"write": "writes dst_port", "raise": "raised KeyError", "crash": "crashed", "hang": "hung"}
    nfs = [{"name": fault, "type": "passive", "params": {"fault": fault}} for fault in reasons]
    operator.post("chains/chains/", {"name": "faulty", "attachment": DEVICE, "rate_pps": 100, "nfs": nfs})
    operator.apply("faulty")
    wait_until(lambda: answers(CLOSED), "even the traffic that they fail on passes these passive NFs")
    wait_until(lambda: answers(OPEN), "other traffic passes")
    for name, reason in reasons.items():
        operator.wait_rows("alarms/", f"{name} (passive) on {DEVICE} {reason}")
    operator.run_job("chains/chains/faulty/remove")


@pytest.mark.skipif(not shutil.which("ngrep"), reason="needs ngrep")
def test_a_manifest_on_the_device_becomes_a_type(operator):
    operator.deploy("searched", DEVICE, {"search": {"pattern": "one-box-marker"}})
    alerts = "/api/v1/chains/chains/searched/alerts/"
    operator.wait(lambda: answers(OPEN) and operator.rows(alerts), "it reports a match")
    operator.run_job("chains/chains/searched/remove")


@pytest.mark.skipif(not shutil.which("dig"), reason="needs dig")
def test_a_rule_acts_on_the_domain_that_the_dns_filter_blocked(bed, operator, edge):
    bed.outside(edge.install, CHECKOUT / "examples/dns_filter")
    operator.wait_rows("chains/nf-types/", "dns_filter")
    nf = {"name": "dns", "type": "dns_filter", "params": {"domains": ["ads.example"]}}
    operator.post("chains/chains/", {"name": "dns", "attachment": DEVICE, "rate_pps": 100, "nfs": [nf]})
    operator.apply("dns")
    rule = {
        "name": "trackers",
        "event": "chains.nf_event",
        "conditions": [{"field": "details.domain", "value": "tracker.ads.example"}],
        "action": "chains.hold_changes",
        "arguments": {"reason": "looked up {details.domain}"},
    }
    path = f"/api/v1/automation/rules/{operator.post('/api/v1/automation/rules/', rule)['id']}"
    operator.post(f"{path}/enable/", {})
    assert "NXDOMAIN" in run(*inside(f"{DEVICE}-client", "dig", "-r", "@10.1.0.20", "tracker.ads.example"))
    (held,) = operator.wait_rows("interfaces/runs/", "looked up tracker.ads.example")
    operator.post(f"{path}/disable/", {})
    operator.post(f"interfaces/runs/{held['id']}/undo/", {})
    operator.run_job("chains/chains/dns/remove")


def test_an_upgrade_starts_only_with_a_deployment(operator, edge, page):
    code, metadata = edge.packages / "faulty_nfs.py", edge.packages / "faulty-1.0.dist-info/METADATA"
    working = code.read_text()
    operator.deploy("upgraded", DEVICE, {"passive": {}})
    try:
        code.write_text("import a_missing_library\n")
        metadata.write_text(metadata.read_text().replace("1.0", "1.1"))
        os.utime(edge.packages)  # as pip's new folder does
        operator.wait_rows("alarms/", "keeps running faulty 1.0")
        page.reload()
        expect(page.locator('tr[data-key="passive"]')).to_contain_text(
            "runs faulty 1.0; faulty 1.1 is installed"
        )
    finally:
        code.write_text(working)
        os.utime(edge.packages)

    def passive():
        servers = operator.get("chains/installed-types/")["servers"]
        return next(one for server in servers for one in server["types"] if one["name"] == "passive")

    operator.wait(lambda: not passive()["error"], "the correction is seen")
    assert passive()["running"] == [{"instance": "upgraded/passive", "source": "faulty 1.0"}]
    operator.apply("upgraded")
    operator.wait(lambda: passive()["running"][0]["source"] == "faulty 1.1", "the new version runs")
    assert answers(OPEN)
    operator.run_job("chains/chains/upgraded/remove")


def test_a_deployment_fails_if_its_nf_does_not_start(operator):
    with pytest.raises(
        AssertionError, match=r"rejected/passive did not start: params\.at_start: is not acceptable"
    ):
        operator.deploy("rejected", DEVICE, {"passive": {"at_start": "reject"}})
    operator.wait_attached(DEVICE)
