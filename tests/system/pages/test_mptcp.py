"""The pages of Multipath TCP: upload with progress to the picture, one connection in both themes, keyboard alone."""

import re
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.bed.pages import USER_PASSWORD, WatchedPage, press_until_focused, watched_page
from tests.bed.portal import WholePortal
from tests.support.mptcp_scene import capture_of, whole
from tests.system.pages.looks import assert_all_looks, look


@pytest.fixture(scope="module")
def capture_path(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A capture of two connections, of three subflows and of one."""
    path = tmp_path_factory.mktemp("captures") / "two connections.pcap"
    path.write_bytes(capture_of([*whole(1, data_count=300), *whole(2, subflow_count=1)]))
    return path


def upload(page: Page, path: Path) -> None:
    """Upload by the form and wait for the capture's page."""
    page.get_by_label("Capture file").set_input_files(path)
    page.get_by_role("button", name="Upload", exact=True).click()
    page.wait_for_url(re.compile(r"/mptcp/captures/\d+/"))


@pytest.fixture(scope="module")
def capture_url(browser: Browser, portal: WholePortal, capture_path: Path) -> str:
    """The address of a capture that was read, for tests that leave it as it is."""
    with watched_page(browser, portal.url) as watched:
        watched.log_in("admin", portal.password, then="/mptcp/upload/")
        upload(watched.page, capture_path)
        expect(watched.page.locator("#verdict .state")).to_have_text("ready")
        return watched.page.url


@pytest.fixture
def read_capture(watched: WatchedPage, admin_page: Page, capture_url: str) -> Page:
    """The page of a capture that was read."""
    watched.open(capture_url)
    return admin_page


def test_upload_leads_to_the_picture(admin_page: Page, watched: WatchedPage, capture_path: Path) -> None:
    page = admin_page
    watched.open("/mptcp/upload/")
    upload(page, capture_path)
    expect(page.locator("#verdict .state")).to_have_text("ready")
    expect(page.get_by_role("heading", level=1)).to_have_text(capture_path.name)
    expect(page.locator("#verdict .verdict-words")).to_contain_text(
        "1 connection with multiple subflows, 2 in total"
    )
    expect(page.locator("#connections tr")).to_have_count(2)
    picture = page.locator("#picture")
    expect(picture).to_have_attribute("data-traces", "3")
    expect(picture.locator(".scatterlayer .trace")).to_have_count(3)
    expect(page.locator("#connections")).to_contain_text("100.0 %")
    expect(page.locator("#picture-legend li")).to_have_count(3)
    expect(page.locator("#report")).to_contain_text("pcap")
    page.get_by_role("button", name="Delete capture").click()
    page.get_by_role("dialog").get_by_role("button", name="Delete").click()
    page.wait_for_url("**/mptcp/captures/")


def test_progress_is_shown_and_garbage_is_told(
    admin_page: Page, watched: WatchedPage, tmp_path: Path
) -> None:
    garbage = tmp_path / "notes.pcap"
    garbage.write_text("no capture at all\n" * 1000)
    watched.open("/mptcp/upload/")
    admin_page.get_by_label("Capture file").set_input_files(garbage)
    admin_page.get_by_role("button", name="Upload", exact=True).click()
    expect(admin_page.locator('[data-step="send"] .state')).to_have_text("uploaded")
    expect(admin_page.get_by_role("alert")).to_contain_text("neither pcap nor pcapng")
    expect(admin_page.get_by_role("button", name="Upload", exact=True)).to_be_enabled()


def test_file_that_is_too_large_is_told_before_it_is_sent(
    admin_page: Page, watched: WatchedPage, capture_path: Path
) -> None:
    watched.open("/mptcp/upload/")
    admin_page.locator("#upload").evaluate("(form) => { form.dataset.maxBytes = '1000'; }")
    admin_page.get_by_label("Capture file").set_input_files(capture_path)
    admin_page.get_by_role("button", name="Upload", exact=True).click()
    expect(admin_page.get_by_role("alert")).to_contain_text("the limit is")
    expect(admin_page.locator("#progress")).to_be_hidden()


@pytest.mark.long
def test_connection_page_reads_in_both_themes_wide_and_narrow(
    read_capture: Page, browser: Browser, portal: WholePortal
) -> None:
    address = read_capture.locator("#connections a").first.get_attribute("href")
    assert address
    with watched_page(browser, portal.url, **look("light", 1400)) as watched:
        watched.log_in("admin", portal.password, then=address)
        page = watched.page
        expect(page.locator("#subflows tr")).to_have_count(3)
        mark = page.locator("#subflows .series-mark").first.bounding_box()
        assert mark is not None
        assert mark["height"] < 20, "the mark of a subflow is as small as its text"
        expect(page.locator("#evidence tr")).to_have_count(2)
        expect(page.locator("#evidence tr").first).to_contain_text("MP_JOIN token")
        expect(page.locator("#picture")).to_have_attribute("data-traces", "3")
        expect(page.locator("#live-status .state")).to_have_text("live")
        assert_all_looks(page, address)
        for path in (
            "/mptcp/",
            "/mptcp/upload/",
            "/mptcp/sensors/",
            read_capture.url.replace(portal.url.rstrip("/"), ""),
        ):
            watched.open(path)
            expect(page.locator("#live-status .state")).to_have_text("live")
            assert_all_looks(page, path)


@pytest.mark.long
def test_keyboard_alone_from_list_to_connection_and_its_direction(
    admin_page: Page, watched: WatchedPage, capture_path: Path
) -> None:
    page = admin_page
    watched.open("/mptcp/")
    press_until_focused(page, page.get_by_role("link", name="Upload a capture").first)
    page.keyboard.press("Enter")
    page.wait_for_url("**/mptcp/upload/")
    # The file dialog is the browser's own; what it answers is put in.
    page.get_by_label("Capture file").set_input_files(capture_path)
    press_until_focused(page, page.get_by_role("button", name="Upload", exact=True))
    page.keyboard.press("Enter")
    page.wait_for_url(re.compile(r"/mptcp/captures/\d+/"))
    press_until_focused(page, page.locator("#connections a").first)
    page.keyboard.press("Enter")
    page.wait_for_url(re.compile(r"/mptcp/connections/\d+/"))
    expect(page.locator("#picture")).to_have_attribute("data-traces", "3")
    press_until_focused(page, page.get_by_label("Direction"))
    page.keyboard.press("ArrowDown")
    expect(page.locator("#picture")).to_contain_text("No data in this direction")


@pytest.mark.long
def test_the_live_filter_continues_in_the_history(read_capture: Page, watched: WatchedPage) -> None:
    page = read_capture
    token = page.locator("#connections .tokens").first.inner_text().split()[0]
    watched.open("/mptcp/")
    expect(page.locator("#live-status .state")).to_have_text("live")
    page.keyboard.press("/")
    expect(page.get_by_role("searchbox", name="Filter")).to_be_focused()
    page.keyboard.type(token)
    expect(page.get_by_role("link", name="Search all")).to_have_attribute("href", re.compile(token))
    page.get_by_role("link", name="Search all").click()
    expect(page.locator("#connections tr").first).to_contain_text(token)
    expect(page.get_by_role("searchbox", name="Filter")).to_have_value(token)


def test_block_asks_for_a_reason_and_unblock_ends_it(read_capture: Page, watched: WatchedPage) -> None:
    page = read_capture
    page.locator("#connections a").first.click()
    expect(page.locator("#subflows tr")).to_have_count(3)
    page.get_by_role("button", name="Block …").click()
    dialog = page.get_by_role("dialog", name="Block this connection?")
    expect(dialog.locator(".confirm-words")).to_contain_text("(3 now)")
    dialog.get_by_label("Reason").fill("seen by a test")
    dialog.get_by_role("button", name="Block", exact=True).click()
    expect(dialog).to_be_hidden()
    expect(page.locator("#verdict .state")).to_have_text("blocked")
    row = page.get_by_role("row", name="seen by a test")
    expect(row).to_contain_text("gw-a")
    row.get_by_role("button", name="Unblock").click()
    expect(page.locator("#verdict .state")).not_to_have_text("blocked")
    expect(row).to_contain_text("unblocked")


@pytest.mark.long
def test_viewer_may_look_and_not_decide(read_capture: Page, browser: Browser, portal: WholePortal) -> None:
    address = read_capture.locator("#connections a").first.get_attribute("href")
    assert address
    with watched_page(browser, portal.url) as watched:
        watched.log_in("vera", USER_PASSWORD, then=address)
        expect(watched.page.locator("#subflows tr")).to_have_count(3)
        expect(watched.page.locator("#block, #delete")).to_have_count(0)
        watched.open("/mptcp/")
        expect(watched.page.locator("#verdict")).to_contain_text("active connection")
        expect(watched.page.get_by_role("link", name="Upload a capture")).to_have_count(0)
