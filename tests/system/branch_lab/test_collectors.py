"""The table of collectors on the page of Multipath TCP: what an agent answers is read there."""

import pytest
from playwright.sync_api import Page, expect

from tests.bed.pages import WatchedPage, press_until_focused
from tests.bed.portal import WholePortal
from tests.system.pages.looks import assert_fits_and_reads


def assert_devices_are_read_on_a_phone(page: Page) -> None:
    """At 390 px no table of devices scrolls sideways, and each cell says what it is."""
    before = page.viewport_size
    page.set_viewport_size({"width": 390, "height": 900})
    widths = page.locator("#collectors-box").evaluate("box => [box.scrollWidth, box.clientWidth]")
    assert widths[0] <= widths[1], f"the table scrolls sideways: {widths}"
    label = page.locator('[data-key="gw-b"] [data-label="Dropped"]').evaluate(
        "cell => getComputedStyle(cell, '::before').content"
    )
    assert label == '"Dropped"'
    assert_fits_and_reads(page, "/mptcp/ with a collector, on a phone")
    assert before is not None
    page.set_viewport_size(before)


ROLES_OF_GW_B = """
from nfvportal.portal.inventory.models import Device
device = Device.objects.get(name="gw-b")
device.roles = [*(role for role in device.roles if role != "mptcp.collector"), *{}]
device.save()
"""


@pytest.mark.long
def test_collector_is_told_whom_to_hear_and_says_why_it_does_not(
    admin_page: Page, watched: WatchedPage, portal: WholePortal
) -> None:
    page = admin_page
    watched.open("/mptcp/collectors/")
    expect(page.locator("#collectors-box .empty")).to_be_visible()
    portal.manage("shell", "--command", ROLES_OF_GW_B.format('["mptcp.collector"]'))
    row = page.locator('[data-key="gw-b"]')
    expect(row.locator(".state")).to_have_text("disabled")
    expect(page.locator("#collectors-box .empty")).to_be_hidden()
    row.get_by_role("link", name="Edit the collector of gw-b").click()
    page.get_by_label("Exporters").fill("192.0.2.1, 198.51.100.1/24")
    page.get_by_role("button", name="Save").click()
    expect(page.locator(".field-error")).to_contain_text("'198.51.100.1/24' is neither")
    page.get_by_label("Exporters").fill("192.0.2.1, 198.51.100.0/24")
    page.get_by_label("Port for sFlow").fill("3784")  # the gateway's probes use it
    press_until_focused(page, page.get_by_label("Port for IPFIX"))
    page.keyboard.press("Enter")
    expect(row).to_contain_text("192.0.2.1, 198.51.100.0/24")
    # The lab's agent accepts a role that it was not started with, and tries it.
    expect(row.locator(".why")).to_contain_text("Address already in use")
    expect(row.locator(".state")).to_have_text("failed")
    assert_fits_and_reads(page, "/mptcp/ with a collector")
    assert_devices_are_read_on_a_phone(page)
    portal.manage("shell", "--command", ROLES_OF_GW_B.format("[]"))
    expect(page.locator("#collectors-box .empty")).to_be_visible()
