"""The NetBox page, with a worker and a scheduler that read a mock NetBox."""

import pytest
from playwright.sync_api import expect

from tests.support.waiting import wait_until
from tests.unit.nfvportal.netbox.mock import V2_TOKEN, NetBox, two_sites

pytestmark = pytest.mark.long


def test_source_is_added_previewed_and_scheduled(admin_page, portal):
    page = admin_page
    with NetBox() as netbox:
        two_sites(netbox)
        page.goto(f"{portal.url}config/")
        page.get_by_role("link", name="Import from NetBox").click()
        page.get_by_role("link", name="Add source").click()
        page.get_by_label("Name", exact=True).fill("main")
        page.get_by_label("URL", exact=True).fill(netbox.url)
        page.get_by_label("API token", exact=True).fill(V2_TOKEN)
        page.get_by_label("Role's slug").first.fill("router")
        page.get_by_label("Kind").first.select_option("gateway")
        page.get_by_role("button", name="Save").click()
        page.get_by_role("button", name="Preview main").click()
        expect(page.locator("#result")).to_contain_text("7 to create", timeout=30_000)
        expect(page.get_by_role("region", name="Skipped objects")).to_contain_text("<b>PDU</b> at Porto")

        netbox.tables.clear()  # the other tests share this portal's inventory
        page.goto(f"{portal.url}config/netbox/")
        page.get_by_role("link", name="main", exact=True).click()
        page.get_by_label("Interval").fill("300")
        page.get_by_role("button", name="Save").click()
        page.wait_for_url(f"{portal.url}config/netbox/")
        wait_until(
            lambda: page.reload() and page.locator("td [data-state=succeeded]").count(),
            "the scheduled import",
            every_s=1,
        )
        page.get_by_role("link", name="main", exact=True).click()
        page.get_by_role("link", name="Delete").click()
        page.get_by_role("button", name="Delete").click()
        expect(page.get_by_role("region", name="Source list")).to_have_count(0)
