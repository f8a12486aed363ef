"""Every page, light and dark, narrow and wide: no complaint, nothing cut off, no serious finding of axe-core."""

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.bed.pages import LIGHTEST, USER_PASSWORD, WatchedPage, watched_page
from tests.bed.portal import WholePortal
from tests.system.pages.looks import assert_all_looks, axe_findings, look

LIVE_PAGES = {
    "/": "Overview",
    "/alarms/": "Alarms",
    "/sites/": "Sites",
    "/devices/": "Devices",
    "/wan/": "WAN",
    "/chains/": "Chains",
    "/mptcp/": "MPTCP",
    "/cluster/": "Cluster",
    "/jobs/": "Jobs",
}
# CI opens these as HTML, in ``tests/unit/nfvportal/test_links.py``.
OTHER_PAGES = {
    "/tokens/": "API tokens",
    "/config/objects/": "Settings",
    "/config/changes/": "Changes",
    "/search/?q=block": "Search",
    "/alarms/silences/": "Maintenance windows",
    "/audit/": "Audit log",
    "/wan/report/": "WAN report",
    "/mptcp/upload/": "Upload a capture",
    "/mptcp/accuracy/": "Accuracy",
    "/lists/": "Block lists",
    "/log-servers/": "Log servers",
    "/lists/groups/": "Address and port groups",
    "/chains/tasks/block-websites/": "Block websites",
    "/chains/tasks/intrusion-prevention/": "Turn on intrusion prevention",
    "/slices/": "Slices",
    "/slices/add/": "Request a slice",
    "/manual/tour.md": "Tour of the demo",
}


@pytest.mark.parametrize("pages", [LIVE_PAGES, OTHER_PAGES], ids=["live", "other"])
@pytest.mark.long(unless=["live"])
def test_pages_fit_and_read(browser: Browser, portal: WholePortal, pages: dict[str, str]) -> None:
    """Every other page is loaded narrow, because the one before was left so."""
    with watched_page(browser, portal.url, **look("light", 1400)) as watched:
        watched.open("/login/")
        assert_all_looks(watched.page, "/login/")
        watched.log_in("admin", portal.password, then=None)
        for path, title in pages.items():
            watched.open(path)
            expect(watched.page.get_by_role("heading", level=1)).to_contain_text(title)
            expect(watched.page).to_have_title(f"{title} · nfvportal")
            if path in LIVE_PAGES:
                expect(watched.page.locator("#live-status .state")).to_have_text("live")
            assert_all_looks(watched.page, path)


def test_pages_of_others_load_without_complaint(admin_page: Page, watched: WatchedPage) -> None:
    for path in ("/api/docs/", "/admin/"):
        answer = admin_page.goto(watched.base_url.rstrip("/") + path, wait_until="networkidle")
        assert answer is not None
        assert answer.status == 200, path


def test_viewer_sees_no_control(watched: WatchedPage) -> None:
    watched.log_in("vera", USER_PASSWORD, then=None)
    watched.open("/wan/pairs/branch-hq/")
    expect(watched.page.locator("[data-link]").first).to_be_visible()
    expect(watched.page.locator("[data-fault], .alarm button")).to_have_count(0)
    watched.expected.append("status of 403")
    watched.open("/audit/")
    expect(watched.page.get_by_role("heading", level=1)).to_have_text("Permission denied")


def test_keys_skip_to_the_content_keep_a_theme_and_can_be_switched_off(
    admin_page: Page, watched: WatchedPage
) -> None:
    watched.open(LIGHTEST)
    admin_page.keyboard.press("Tab")
    expect(admin_page.get_by_role("link", name="Skip to content")).to_be_focused()
    admin_page.keyboard.press("Enter")
    expect(admin_page.locator("#main")).to_be_focused()

    before = admin_page.evaluate("getComputedStyle(document.body).color")
    admin_page.keyboard.press("t")
    chosen = admin_page.evaluate("document.documentElement.dataset.theme")
    assert chosen in {"light", "dark"}
    admin_page.reload()
    assert admin_page.evaluate("document.documentElement.dataset.theme") == chosen
    assert admin_page.evaluate("getComputedStyle(document.body).color") != before

    admin_page.keyboard.press("g")
    admin_page.keyboard.press("j")
    admin_page.wait_for_url("**/jobs/")
    admin_page.keyboard.press("?")
    dialog = admin_page.get_by_role("dialog", name="Keyboard shortcuts")
    expect(dialog).to_be_visible()
    dialog.get_by_label("Shortcuts are on").uncheck()
    admin_page.keyboard.press("Escape")
    expect(dialog).to_be_hidden()
    admin_page.keyboard.press("?")
    expect(dialog).to_be_hidden()


def test_axe_reports_what_is_serious(module_page: Page) -> None:
    """Else a broken check would pass every page."""
    module_page.evaluate(
        "document.body.append(Object.assign(document.createElement('button'), { id: 'mute' }))"
    )
    findings = axe_findings(module_page)
    module_page.evaluate("document.getElementById('mute').remove()")
    assert any(finding.startswith("button-name at #mute") for finding in findings)


def test_the_menu_folds_on_a_phone(browser: Browser, portal: WholePortal) -> None:
    with watched_page(browser, portal.url, **look("dark", 390)) as watched:
        watched.log_in("admin", portal.password, then="/config/objects/")
        page = watched.page
        menu = page.get_by_role("navigation", name="Main")
        expect(menu).to_be_hidden()
        page.mouse.wheel(0, 1000)
        page.get_by_role("button", name="Menu").focus()
        page.keyboard.press("Enter")
        page.keyboard.press("Tab")
        expect(menu.get_by_role("link", name="Overview")).to_be_focused()
        expect(menu.get_by_role("link", name="Overview")).to_be_in_viewport()
        assert axe_findings(page) == []
        page.keyboard.press("Escape")
        expect(menu).to_be_hidden()
        page.keyboard.press("Enter")
        menu.get_by_role("link", name="Audit log").click()
        crumbs = page.get_by_role("navigation", name="Breadcrumbs").get_by_role("listitem")
        expect(crumbs).to_have_text(["Home", "Settings", "Audit log"])


ZONES = """async () => {
  const { clockFine, moment } = await import("/static/js/format.js");
  return [moment(Date.UTC(2020, 0, 15, 12) / 1000), clockFine(Date.UTC(2020, 6, 15, 12) / 1000 + 0.25)];
}"""


@pytest.mark.parametrize(
    ("region", "winter", "summer"),
    [
        ("Europe/Berlin", "13:00:00 CET", "14:00:00.250 CEST"),
        ("Asia/Kathmandu", "17:45:00 UTC+5:45", "17:45:00.250 UTC+5:45"),
    ],
)
@pytest.mark.long(unless=["Asia/Kathmandu"])
def test_times_name_their_zone(
    browser: Browser, portal: WholePortal, region: str, winter: str, summer: str
) -> None:
    with watched_page(browser, portal.url, timezone_id=region) as watched:
        watched.log_in("admin", portal.password, then="/events/?since=2020-01-15T12:00")
        page = watched.page
        assert page.evaluate(ZONES) == [f"2020-01-15 {winter}", summer]
        field = page.get_by_label("From")
        expect(field).to_have_value(f"2020-01-15T{winter[:5]}")
        expect(field).to_have_attribute("title", f"Time zone: {winter[9:]}")
        expect(page.locator("#time-zone")).to_contain_text(region[:6])
        assert field.evaluate("(field) => new FormData(field.form).get('since')") == "2020-01-15T12:00"
