"""The page of a device whose agent answers."""

import pytest
from playwright.sync_api import Page, expect

from tests.bed.pages import WatchedPage


@pytest.mark.long
def test_a_device_is_found_and_tells_what_it_does(admin_page: Page, watched: WatchedPage) -> None:
    watched.open("/devices/")
    admin_page.keyboard.press("/")
    admin_page.keyboard.type("gw-a")
    expect(admin_page.locator("#devices tr")).to_have_count(1)
    admin_page.get_by_role("link", name="gw-a").click()
    expect(admin_page.get_by_role("heading", level=1)).to_have_text("Device gw-a")
    gateway = admin_page.get_by_role("region", name="wan.gateway")
    expect(gateway).to_contain_text("Gateway of 1 site pair: branch-hq.")
    expect(gateway.locator(".panel-head .state")).to_have_text("applied")
