"""The page of placements: started by an operator, read by all, again without moving anything."""

import re
from collections.abc import Callable, Iterator

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.bed.pages import USER_PASSWORD, WatchedPage, watched_page
from tests.bed.portal import WholePortal
from tests.system.pages.chain_editor import chain
from tests.system.pages.looks import assert_fits_and_reads

pytestmark = pytest.mark.long

__all__ = ["chain"]  # the fixture


SERVERS = """
from nfvportal.portal.inventory.models import Device, Site
for number in (1, 2):
    Device.objects.create(
        name=f"place-server-{number}", site=Site.objects.first(), kind="server", roles=["chains.server"],
        capabilities={"cores": 4},
    )
"""
NO_SERVERS = """
from nfvportal.portal.inventory.models import Device
Device.objects.filter(name__startswith="place-server-").delete()
"""


@pytest.fixture
def servers(portal: WholePortal) -> Iterator[None]:
    """Two servers in the inventory; to place chains, nothing needs to run on them."""
    portal.manage("shell", "--command", SERVERS)
    yield
    portal.manage("shell", "--command", NO_SERVERS)


def verdict(page: Page) -> str:
    return page.locator("#verdict .verdict-words").inner_text()


def test_a_placement_is_started_read_and_made_again(
    servers: None, admin_page: Page, watched: WatchedPage, chain: Callable[..., str]
) -> None:
    for name in ("place-one", "place-two"):
        chain(name, "monitor", "firewall", slo_p99_ms=50)
    chain("place-three", "ids", slo_p99_ms=0.2)
    watched.open("/chains/")
    admin_page.get_by_role("link", name="Placement", exact=True).click()
    expect(admin_page.locator("#verdict .state")).to_have_text("no placement")
    admin_page.locator("#instance-cores").fill("0.1")
    admin_page.locator("#place").focus()
    admin_page.keyboard.press("Enter")
    expect(admin_page.locator("#verdict")).not_to_have_attribute("data-state", "unknown")
    expect(admin_page.locator("#verdict")).to_have_attribute("data-state", "degraded")
    expect(admin_page.locator('#job [data-job-state="succeeded"]')).to_be_visible()
    refused = admin_page.locator("#rejected tr").filter(has_text="place-three")
    expect(refused).to_contain_text("Even on idle instances, p99 latency is up to")
    placed = admin_page.locator('#placed tr[data-key="place-one"]')
    expect(placed).to_contain_text("50.00 ms")
    placed.locator("summary").click()
    expect(placed.locator("li").first).to_contain_text("monitor")
    expect(placed.get_by_role("button", name="Apply place-one")).to_be_visible()
    expect(admin_page.locator("#servers progress").first).to_be_visible()
    expect(admin_page.locator("#terms tr")).to_have_count(4)
    assert_fits_and_reads(admin_page, "/chains/placement/")
    admin_page.locator("#place").click()
    expect(admin_page.locator("#older tr")).to_have_count(2)
    expect(admin_page.locator("#verdict .verdict-words")).to_contain_text(
        re.compile(r" 0 of [\d,]+ flow buckets moved")
    )


def test_a_viewer_reads_but_does_not_start(browser: Browser, portal: WholePortal) -> None:
    with watched_page(browser, portal.url) as watched:
        watched.log_in("vera", USER_PASSWORD, then="/chains/placement/")
        expect(watched.page.locator("#verdict .state")).not_to_have_text("loading")
        expect(watched.page.locator("#place")).to_have_count(0)
        assert verdict(watched.page)
