"""Regenerate the manual's screenshots from a fresh demo: ``make screenshots``."""

import json
import time

from playwright.sync_api import Page, expect

from nfvportal.manual.pages import DOCS_DIR
from nfvportal.supervise.check import RoundTrip
from tests.browser.watch import watched_page
from tests.support.chromium import chromium
from tests.support.live_demo import LIVE, live_apps
from tests.support.waiting import wait_until
from tests.support.whole_portal import WholePortal, whole_portal

# File name -> the page, and the height of the picture in pixels.
SCREENSHOTS = {"overview": ("/", 800), "wan": ("/wan/", 900), "chain": ("/chains/inspection/", 860)}
WIDTH = 1360
HISTORY_S = 40  # charts need something to show


def traffic_run(portal: WholePortal) -> None:
    """Wait until all apps are live, then load the network for a while."""
    wait_until(lambda: live_apps(portal.ask) == LIVE.keys(), "all apps are live", every_s=1, within_s=600)
    trip = RoundTrip(portal.url, portal.password)
    trip.login()
    body = json.dumps({"duration_s": 600}).encode()
    status, _, answer = trip.browser.request("POST", "/api/v1/lab/traffic/", body, "application/json")
    assert status < 300, answer
    time.sleep(HISTORY_S)


def screenshots_take(page: Page) -> None:
    """Write each picture into ``docs/img``."""
    for name, (path, height) in SCREENSHOTS.items():
        page.set_viewport_size({"width": WIDTH, "height": height})
        page.goto(path, wait_until="networkidle")
        expect(page.locator("#live-status .state")).to_have_text("live")
        page.wait_for_timeout(4000)  # live charts are drawn at most once a second
        page.screenshot(path=DOCS_DIR / "img" / f"{name}.png")
        print(f"docs/img/{name}.png")


def main() -> None:
    """Start a demo of its own, take the pictures and stop it."""
    with whole_portal("--topology", "demo") as portal, chromium() as browser:
        traffic_run(portal)
        with watched_page(browser, portal.url, color_scheme="light", reduced_motion="reduce") as watched:
            watched.log_in("admin", portal.password)
            screenshots_take(watched.page)


if __name__ == "__main__":
    main()
