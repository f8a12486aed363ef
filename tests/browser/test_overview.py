"""The start page in three nights: quiet, bad, and with two hundred sites; by keyboard alone."""

from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.browser.conftest import USER_PASSWORD
from tests.browser.test_pages import assert_all_looks, look
from tests.browser.watch import WatchedPage, press_until_focused, watched_page
from tests.support.whole_portal import WholePortal

SCENE = "from tests.support.nights import *; "


@pytest.fixture
def scene(portal: WholePortal) -> Iterator[WholePortal]:
    """The portal, whose nights are over afterwards."""
    yield portal
    portal.manage("shell", "--command", SCENE + "night_forget()")


@pytest.fixture
def watched(browser: Browser, portal: WholePortal) -> Iterator[WatchedPage]:
    """An operator's start page on a phone at night."""
    with watched_page(browser, portal.url, **look("dark", 390)) as page:
        page.log_in("otto", USER_PASSWORD)
        expect(page.page.locator("#live-status .state")).to_have_text("live")
        yield page


def verdict(page: Page) -> str:
    return page.locator("#verdict").inner_text()


def test_bad_night_then_quiet_again(watched: WatchedPage, scene: WholePortal) -> None:
    page = watched.page
    scene.manage("shell", "--command", SCENE + "night_make(sites_make())")
    page.reload()
    expect(page.locator("#verdict")).to_contain_text("Lyon is in trouble now")
    problem = page.locator(".alarm", has_text="provider Nordlink")
    expect(problem).to_contain_text("Lyon lost all links; Nice and Paris lost a link")
    take = problem.get_by_role("button")
    press_until_focused(page, take)  # nothing but the keyboard
    page.keyboard.press("Enter")
    expect(problem).to_contain_text("otto has it")
    expect(take).to_contain_text("Give back")
    expect(take).to_be_focused()
    expect(page.locator(".site-map text", has_text="Nantes")).to_be_visible()
    assert_all_looks(page, "/ in a bad night")
    scene.manage("shell", "--command", SCENE + "night_forget()")
    page.reload()
    expect(page.locator(".alarm", has_text="Nordlink")).to_have_count(0)


def test_two_hundred_sites(watched: WatchedPage, scene: WholePortal) -> None:
    page = watched.page
    scene.manage("shell", "--command", SCENE + "night_make(sites_make(200), troubled=60)")
    page.reload()
    expect(page.locator("#verdict")).to_contain_text("sites have faults")
    expect(page.locator(".site-map circle, .site-map path").first).to_be_visible()
    assert_all_looks(page, "/ with 200 sites")
    page.get_by_role("link", name="Event log").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("Event log")
    for width, lines in ((360, 4), (1400, 1)):
        page.set_viewport_size({"width": width, "height": 900})
        line_count = page.locator(".form-row > .field").evaluate_all(
            "fields => new Set(fields.map((field) => field.offsetTop)).size"
        )
        assert line_count == lines
    assert_all_looks(page, "/events/")
