"""The checks on the tab Tools, from the button to the agents of a real lab and back."""

import pytest
from playwright.sync_api import Page, expect

from tests.bed.pages import WatchedPage
from tests.bed.portal import WholePortal
from tests.system.pages.looks import assert_all_looks

# It blocks a port that the lab's traffic does not use.
FIREWALL = "table ip own { chain pass { type filter hook forward priority 0; tcp dport 25 drop; }; }"


@pytest.mark.long
def test_checks_run_on_both_gateways(admin_page: Page, watched: WatchedPage, portal: WholePortal) -> None:
    lab, page = portal.lab(), admin_page
    watched.open("/wan/pairs/branch-hq/")
    expect(page.locator("#pair-verdict")).to_have_attribute("data-state", "up")
    page.get_by_role("main").get_by_role("link", name="Tools", exact=True).click()
    page.wait_for_url("**/tools/*")
    expect(page.locator("#live-status .state")).to_have_text("live")
    assert lab.exec("gw-a", ["nft", FIREWALL])["exit_code"] == 0
    try:
        page.get_by_label("Host to ping").fill("10.2.0.10")
        page.get_by_role("button", name="Run checks").click()
        expect(page.locator('#checks [data-run="finished"]')).to_have_count(2)
    finally:
        lab.exec("gw-a", ["nft", "delete table ip own"])
    branch, headquarters = page.locator("#checks [data-run]").all()
    expect(branch).to_contain_text("chain pass (table ip own) may drop some")
    expect(branch).to_contain_text("pings from 10.1.1.1, RTT")
    expect(headquarters).to_contain_text("No forward chain drops")
    expect(headquarters).to_contain_text("The lab has no name server")
    page.emulate_media(reduced_motion="reduce")
    assert_all_looks(page, "Troubleshoot")
