"""The tabs of a site's page."""

import pytest
from playwright.sync_api import expect

from tests.system.pages.looks import assert_all_looks

TABS = ["Summary", "WAN", "LAN", "Security", "Traffic", "Devices", "Tools", "History"]


@pytest.mark.long
def test_each_tab_of_a_branch_fits_and_reads(admin_page, watched):
    admin_page.emulate_media(reduced_motion="reduce")
    watched.open("/wan/pairs/branch-hq/")
    tabs = admin_page.get_by_role("navigation", name="Site", exact=True)
    expect(tabs.get_by_role("link")).to_have_text(TABS)
    expect(admin_page.locator("#recent-findings")).not_to_contain_text("Loading")
    for title in TABS:
        tabs.get_by_role("link", name=title).click()
        expect(tabs.locator("[aria-current]")).to_have_text(title)
        expect(admin_page.locator("#live-status .state")).to_have_text("live")
        expect(admin_page.locator("#failed-apps")).to_be_empty()
        assert_all_looks(admin_page, title)


def test_a_rejected_tool_keeps_its_input_and_the_address_of_the_tab(admin_page, watched):
    watched.expected.append("status of 400")
    watched.open("/wan/gateways/gw-a/tools/")
    tools = admin_page.get_by_role("region", name="Tools on gw-a")
    tools.get_by_label("Address or DNS name").fill("no such host")
    with admin_page.expect_response(lambda response: response.status == 400):
        tools.get_by_role("button", name="Traceroute").click()
    with admin_page.expect_response(lambda response: "x-fetched" in response.request.headers) as update:
        expect(admin_page.locator("#gateway-tools")).to_contain_text("Not started")
    assert (update.value.status, update.value.request.redirected_from) == (200, None)
    expect(tools.get_by_label("Address or DNS name")).to_have_value("no such host")
