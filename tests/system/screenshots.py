"""Regenerate the manual's screenshots from a fresh demo: ``make screenshots``."""

from playwright.sync_api import Page, expect

from nfvportal.portal.web.manual.pages import DOCS_DIR
from tests.bed.pages import watched_page
from tests.bed.portal import whole_portal
from tests.support.chromium import chromium
from tests.support.live_demo import LIVE, live_apps
from tests.support.waiting import wait_until

# File name -> the page, and the height of the picture in pixels. An app's traffic rises while its page is open; the
# overview comes last, so that its tiles show that.
SCREENSHOTS = {
    "editor": ("/chains/inspection/?nf=firewall#definition", 1400),
    "chain": ("/chains/inspection/", 1000),
    "wan": ("/wan/pairs/branch-hq/", 1000),
    "overview": ("/", 830),
}
WIDTH = 1360
HISTORY_MS = 15_000  # charts need something to show
STALE = '.state:is([data-state="stale"], [data-state="unknown"]):visible'


def screenshots_take(page: Page) -> None:
    """Write each picture into ``docs/img``."""
    for name, (path, height) in SCREENSHOTS.items():
        page.set_viewport_size({"width": WIDTH, "height": height})
        page.goto(path)
        expect(page.locator("#live-status .state")).to_have_text("live")
        page.wait_for_timeout(HISTORY_MS)
        expect(page.locator(STALE)).to_have_count(0)
        page.screenshot(path=DOCS_DIR / "img" / f"{name}.png")
        print(f"docs/img/{name}.png")


def main() -> None:
    """Start a demo of its own, take the pictures and stop it."""
    with whole_portal("--topology", "demo") as portal, chromium() as browser:
        wait_until(lambda: live_apps(portal.ask) == LIVE.keys(), "all apps are live", every_s=1, within_s=600)
        with watched_page(browser, portal.url, color_scheme="light", reduced_motion="reduce") as watched:
            watched.log_in("admin", portal.password, then=None)
            screenshots_take(watched.page)


if __name__ == "__main__":
    main()
