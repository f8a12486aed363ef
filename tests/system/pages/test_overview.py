"""The overview in an outage and with hundreds of sites, the site pages and the search."""

from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, expect

from tests.bed.pages import USER_PASSWORD, WatchedPage, press_until_focused, watched_page
from tests.bed.portal import WholePortal
from tests.system.pages.looks import assert_all_looks, look

SCENE = "from tests.support.nights import *; "
OVERLAPPING_LABELS = """() => {
  const boxes = [...document.querySelectorAll("#map .label")].map((label) => label.getBoundingClientRect());
  const reaches = (a, b) => a.left < b.right - 1 && a.top < b.bottom - 1;
  const overlap = (a, b) => reaches(a, b) && reaches(b, a);
  return boxes.filter((box, index) => boxes.slice(0, index).some((other) => overlap(box, other))).length;
}"""


@pytest.fixture
def scene(portal: WholePortal) -> Iterator[WholePortal]:
    """The portal, from which the synthetic sites are removed afterwards."""
    yield portal
    portal.manage("shell", "--command", SCENE + "night_forget()")


@pytest.fixture
def watched(browser: Browser, portal: WholePortal) -> Iterator[WatchedPage]:
    """An operator's overview on a phone, in the dark theme."""
    with watched_page(browser, portal.url, **look("dark", 390)) as page:
        page.log_in("otto", USER_PASSWORD)
        expect(page.page.locator("#live-status .state")).to_have_text("live")
        yield page


@pytest.mark.long
def test_an_outage_is_acknowledged_by_keyboard(watched: WatchedPage, scene: WholePortal) -> None:
    page = watched.page
    scene.manage("shell", "--command", SCENE + "s = sites_make(); links_make(s[2], s); night_make(s)")
    page.reload()
    expect(page.locator("#verdict")).to_contain_text("Lyon is down")
    problem = page.locator(".problem", has_text="provider Nordlink")
    button = problem.get_by_role("button")
    press_until_focused(page, button)
    page.keyboard.press("Enter")
    expect(problem).to_contain_text("acknowledged by otto")
    expect(button).to_contain_text("Unacknowledge")
    expect(button).to_be_focused()
    assert_all_looks(page, "/ in an outage")
    page.locator("#map").get_by_role("link", name="Lyon: down").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("Lyon")
    assert_all_looks(page, "a site")
    page.get_by_role("link", name="Search").click()
    expect(page.get_by_label("Search text")).to_be_focused()
    page.wait_for_load_state()
    page.keyboard.type("nice-lte")
    expect(page.locator(".hits strong").first).to_have_text("nice-lte")
    assert_all_looks(page, "/search/")
    page.keyboard.press("ArrowDown")
    page.keyboard.press("Enter")
    expect(page.locator("#links").get_by_role("rowheader")).to_have_text(["nice-lte"])


@pytest.mark.long
def test_a_large_map_keeps_problems_on_top_and_zooms(watched: WatchedPage, scene: WholePortal) -> None:
    page = watched.page
    scene.manage("shell", "--command", SCENE + "s = sites_make(300); links_make(s[2], s); night_make(s, 60)")
    page.reload()
    sites, labels = page.locator("#map .site"), page.locator("#map .label")
    expect(sites.last).to_have_text("Lyon: down")
    expect(labels.filter(has_text="Lyon")).to_be_visible()
    assert_all_looks(page, "/ with 300 sites")
    assert page.evaluate(OVERLAPPING_LABELS) == 0
    count = sites.count()
    page.get_by_role("link", name="Schematic").click()
    expect(page.get_by_role("link", name="Schematic")).to_have_attribute("aria-current", "true")
    page.locator("#map").focus()
    page.keyboard.type("++++")
    expect(page.locator("#map .site:nth-child(100)")).to_have_count(0)
    expect(labels.filter(has_text="Branch").first).to_be_visible()
    page.get_by_role("button", name="Fit all sites").click()
    expect(sites).to_have_count(count)
    page.get_by_role("link", name="Event log").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("Event log")
    for width, lines in ((360, 4), (1400, 1)):
        page.set_viewport_size({"width": width, "height": 900})
        line_count = page.locator(".form-row > .field").evaluate_all(
            "fields => new Set(fields.map((field) => field.offsetTop)).size"
        )
        assert line_count == lines
    assert_all_looks(page, "/events/")
    watched.open("/sites/")
    assert_all_looks(page, "/sites/")
