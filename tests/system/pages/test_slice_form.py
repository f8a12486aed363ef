"""The network functions of a slice are entered in forms."""

import json

from playwright.sync_api import Page, expect

from tests.bed.pages import WatchedPage
from tests.system.pages.looks import assert_all_looks


def test_functions_are_chosen_and_filled_in(admin_page: Page, watched: WatchedPage) -> None:
    watched.open("/slices/add/")
    admin_page.get_by_role("button", name="Add function").click()
    admin_page.get_by_label("Type", exact=True).select_option("firewall")
    admin_page.get_by_role("button", name="Add rule").click()
    admin_page.get_by_label("Action").select_option("deny")
    admin_page.get_by_label("Services").fill("tcp:23")
    source = admin_page.locator("textarea[name=functions]")
    expect(source).to_be_hidden()
    (function,) = json.loads(source.input_value())
    assert function["type"] == "firewall"
    assert function["params"]["rules"][-1] == {"action": "deny", "services": "tcp:23"}
    assert_all_looks(admin_page, "/slices/add/ with a firewall")
    admin_page.get_by_label("Name", exact=True).fill("tills")
    admin_page.get_by_label("Source", exact=True).first.select_option("branch")
    admin_page.get_by_label("Destination", exact=True).first.select_option("hq")
    admin_page.get_by_label("Destination prefix").fill("10.2.0.0/24")
    admin_page.get_by_label("Guaranteed rate").fill("1")
    admin_page.get_by_label("Action").select_option("")
    admin_page.get_by_role("button", name="Dry run").click()
    expect(admin_page.get_by_label("Action")).to_have_attribute("aria-invalid", "true")
