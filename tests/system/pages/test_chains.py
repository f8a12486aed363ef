"""The pages of chains around the editor: operations, history, list, import, catalogue and roles."""

from collections.abc import Callable

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.bed.pages import USER_PASSWORD, WatchedPage, watched_page
from tests.bed.portal import WholePortal
from tests.system.pages.chain_editor import call, chain_body, chain_delete, drawn
from tests.system.pages.chain_editor import chain as chain
from tests.system.pages.looks import assert_all_looks


@pytest.mark.long
def test_plans_are_made_sorted_and_filtered_without_losing_focus(
    watched: WatchedPage, admin_page: Page
) -> None:
    watched.expected.append("status of 404")
    call(admin_page, "POST", "chains/", chain_body("soon-gone", ["vpn"]))
    watched.open("/chains/soon-gone/")
    # A part without a source would make the whole page load again while the user edits.
    expect(admin_page.locator("[data-fetched]:not([data-source] *, #proposal *, #pairs *)")).to_have_count(0)
    admin_page.get_by_role("tab", name="History").click()
    plan, rows = admin_page.locator('[data-operation="plan"]'), admin_page.locator("#plans th")
    for count in (1, 2):
        expect(plan).to_be_enabled()
        plan.press("Enter")
        expect(rows).to_have_count(count)
        expect(admin_page.locator("#job-line .job-line")).to_have_attribute("data-job-state", "succeeded")
    expect(plan).to_be_focused()
    expect(admin_page.locator("#planned")).to_contain_text("No chain server is available")
    newer, older = rows.all_inner_texts()
    admin_page.get_by_role("columnheader").get_by_role("link", name="Plan").click()
    expect(rows).to_have_text([older, newer])
    expect(admin_page.locator("#job-line")).not_to_be_empty()  # the page was not loaded again
    admin_page.get_by_label("Filter").fill("nobody")
    expect(rows).to_have_count(0)
    call(admin_page, "DELETE", "chains/soon-gone/", headers={"If-Match": "*"})
    expect(admin_page.locator("#failure")).to_contain_text("this chain has been deleted")


@pytest.mark.long
def test_save_and_apply_of_a_new_chain_ends_in_one_preview(watched: WatchedPage, admin_page: Page) -> None:
    """This portal has no server, so the preview gives that reason."""
    watched.open("/chains/new/?draw=monitor")
    drawn(admin_page, "monitor")
    button = admin_page.get_by_role("button", name="Save and apply")
    expect(button).to_be_disabled()
    admin_page.get_by_role("textbox", name="Name", exact=True).fill("one-step")
    button.click()
    dialog = admin_page.get_by_role("dialog", name="The chain cannot be applied")
    expect(dialog).to_contain_text("No chain server is available")
    expect(dialog.get_by_role("button")).to_have_text(["Close"])
    assert admin_page.url.endswith("/chains/one-step/")
    admin_page.reload()
    expect(admin_page.locator("#chain")).to_have_attribute("data-loaded", "true")
    expect(admin_page.locator("#job-line")).to_be_empty()
    chain_delete(admin_page, "one-step")


def test_versions_are_restored(watched: WatchedPage, admin_page: Page, chain: Callable[..., str]) -> None:
    name = chain("restored", "vpn", "monitor")
    call(admin_page, "PUT", f"chains/{name}/", chain_body(name, ["vpn"]), {"If-Match": '"1"'})
    watched.open(f"/chains/{name}/")
    drawn(admin_page, "vpn")
    admin_page.get_by_role("tab", name="History").click()
    admin_page.get_by_role("button", name="Restore version 1").click()
    admin_page.get_by_role("tab", name="Editor").click()
    drawn(admin_page, "vpn", "monitor")
    expect(admin_page.locator("#save-state")).to_have_text("saved, version 3")


def test_list_shows_new_chains_at_once(
    watched: WatchedPage, admin_page: Page, chain: Callable[..., str]
) -> None:
    watched.open("/chains/")
    expect(admin_page.locator("#live-status .state")).to_have_text("live")
    name = chain("appears", "vpn", "monitor")
    row = admin_page.locator(f'[data-key="{name}"]')
    expect(row).to_contain_text("draft")
    expect(row).to_contain_text("200 packets/s")
    admin_page.get_by_label("Filter").fill("no-such-chain")
    expect(row).to_have_count(0)
    admin_page.get_by_label("Filter").fill("draft appears")
    row.get_by_role("link").click()
    expect(admin_page.get_by_role("heading", level=1)).to_have_text(name)


def test_import_names_line_and_field(watched: WatchedPage, admin_page: Page) -> None:
    watched.expected.append("status of 400")
    watched.open("/chains/")
    admin_page.get_by_role("button", name="Import", exact=True).click()
    dialog = admin_page.get_by_role("dialog", name="Import a chain")
    text = dialog.get_by_label("Or paste YAML")
    text.fill("name: from-file\nrate_pps: 100\nnfs:\n  - name: fw\n    type: firewall\n    colour: red\n")
    dialog.get_by_role("button", name="Import", exact=True).click()
    expect(dialog.get_by_role("alert")).to_contain_text("line 6: nfs[0].colour")
    text.fill("name: from-file\nrate_pps: 100\nnfs:\n  - name: fw\n    type: firewall\n")
    dialog.get_by_role("button", name="Validate").click()
    expect(dialog.get_by_role("alert")).to_contain_text("from-file: fw")
    dialog.get_by_role("button", name="Import", exact=True).click()
    admin_page.wait_for_url("**/chains/from-file/")
    drawn(admin_page, "fw")
    with admin_page.expect_download() as download:
        admin_page.get_by_role("link", name="YAML").click()
    assert "from-file" in download.value.suggested_filename
    chain_delete(admin_page, "from-file")


def test_operators_add_types_of_their_own(watched: WatchedPage, admin_page: Page) -> None:
    watched.expected.append("status of 400")
    watched.open("/chains/catalogue/")
    expect(admin_page.locator('[data-key="firewall"]')).to_contain_text("source IP")
    admin_page.get_by_role("button", name="New type").click()
    dialog = admin_page.get_by_role("dialog", name="New type")
    dialog.get_by_label("Slug").fill("Not a slug")
    dialog.get_by_label("Display name").fill("Tagger")
    dialog.get_by_role("button", name="Save type").click()
    expect(dialog.get_by_role("alert")).to_contain_text("slug")
    dialog.get_by_label("Slug").fill("tagger")
    dialog.get_by_label("DSCP/ECN: writes").check()
    dialog.get_by_role("button", name="Save type").click()
    row = admin_page.locator('[data-key="tagger"]')
    expect(row).to_contain_text("DSCP/ECN")
    expect(row).to_contain_text("custom")
    admin_page.get_by_role("button", name="Edit Tagger").click()
    admin_page.get_by_role("dialog").get_by_label("Display name").fill("Tagger 2")
    admin_page.get_by_role("button", name="Save type").click()
    expect(row).to_contain_text("Tagger 2")
    admin_page.get_by_role("button", name="Delete Tagger 2").click()
    expect(row).to_have_count(0)


def test_an_edit_conflict_of_a_type_is_resolved(watched: WatchedPage, admin_page: Page) -> None:
    watched.expected.append("status of 412")
    call(
        admin_page,
        "POST",
        "nf-types/",
        {"slug": "shared", "title": "Shared", "profile": {"reads": ["ip_src"]}},
    )
    watched.open("/chains/catalogue/?find=shared")
    admin_page.get_by_role("button", name="Edit Shared").click()
    admin_page.get_by_label("Display name").fill("Mine")
    call(admin_page, "PATCH", "nf-types/shared/", {"title": "Theirs"}, {"If-Match": "*"})
    admin_page.get_by_role("button", name="Save type").click()
    admin_page.get_by_role("button", name="Load their version").click()
    expect(admin_page.get_by_label("Display name")).to_have_value("Theirs")
    admin_page.get_by_label("Display name").fill("Mine")
    before = call(admin_page, "PATCH", "nf-types/shared/", {"title": "Again"}, {"If-Match": "*"})
    admin_page.get_by_role("button", name="Save type").click()
    admin_page.get_by_role("button", name="Overwrite").click()
    expect(admin_page.locator('[data-key="shared"]')).to_contain_text("Mine")
    after = call(admin_page, "GET", "nf-types/shared/")
    assert (after["profile"], after["service"]) == (before["profile"], before["service"])
    call(admin_page, "DELETE", "nf-types/shared/", headers={"If-Match": "*"})


@pytest.mark.long
def test_viewers_see_everything_and_no_control(
    browser: Browser, portal: WholePortal, admin_page: Page, chain: Callable[..., str]
) -> None:
    name = chain("for-viewers", "vpn", "monitor")
    with watched_page(browser, portal.url) as viewer:
        viewer.log_in("vera", USER_PASSWORD, then=f"/chains/{name}/")
        drawn(viewer.page, "vpn", "monitor")
        expect(viewer.page.locator("#chain-facts")).to_contain_text("200 packets/s")
        expect(viewer.page.locator("#main").get_by_role("button", disabled=False)).to_have_count(0)
        viewer.open("/chains/")
        expect(viewer.page.locator(f'[data-key="{name}"]')).to_be_visible()
        expect(viewer.page.locator("#main button:visible")).to_have_count(0)
        viewer.open("/chains/catalogue/")
        expect(viewer.page.locator('[data-key="vpn"]')).to_be_visible()
        expect(viewer.page.locator("#main button:visible")).to_have_count(0)
        viewer.expected.append("status of 403")
        viewer.open("/chains/new/")
        expect(viewer.page.get_by_role("heading", level=1)).to_have_text("Permission denied")


@pytest.mark.long
def test_pages_fit_and_read(admin_page: Page, watched: WatchedPage) -> None:
    admin_page.emulate_media(reduced_motion="reduce")
    watched.open("/chains/catalogue/")
    expect(admin_page.locator("#types tr").first).to_be_visible()
    assert_all_looks(admin_page, "/chains/catalogue/")
    admin_page.get_by_role("button", name="New type").click()
    expect(admin_page.get_by_role("dialog")).to_be_visible()
    assert_all_looks(admin_page, "the form of a type")
