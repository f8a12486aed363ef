"""Alarms on their page and in the navigation: they come, are taken by keyboard, close, and become history."""

from typing import Any
from urllib.parse import urlsplit

from playwright.sync_api import Page, Route, expect

from tests.bed.pages import WatchedPage
from tests.bed.portal import WholePortal
from tests.system.pages.looks import assert_all_looks

REPORT = """
from datetime import timedelta
from django.utils import timezone
from nfvportal.portal.alarms.services import alarm_report
at = timezone.now() - timedelta(seconds=60)
alarm_report(kind="wan.link_down", key="thing:1", subject="dsl", words="It takes no packets. Ask the provider.", at=at)
alarm_report(kind="wan.site_cut_off", key="thing:1", subject="b1-hq", words="Nothing reaches the branch.", at=at)
from django.contrib.auth.models import User
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.services import alarm_take
alarm_take(alarm=Alarm.objects.get(kind="wan.link_down", key="thing:1"), user=User.objects.get(username="otto"))
"""
GONE = "from nfvportal.portal.alarms.services import alarms_clear_where; alarms_clear_where(about='thing:1')"


FOLLOW = """async (rows) => {
  document.body.innerHTML = '<main id="main"><div id="alarms" data-alarms="" data-operator="otto"></div></main>';
  const { followAlarms } = await import("/static/js/alarms.js");
  followAlarms({ subscribe: (topic, show) => show({ open: rows, closed: [] }) });
}"""


def alarm(holder: str, number: int) -> dict[str, Any]:
    """Return an open alarm as the live stream tells it."""
    told = {
        "title": "A link is down",
        "message": "",
        "page": "",
        "severity": "warning",
        "state": "open",
        "history": [],
    }
    times = {"opened_at_s": -number, "began_at_s": 0, "acknowledged_at_s": 0, "count": 1, "is_active": True}
    return (
        {"id": number, "key": f"link:{number}", "subject": "dsl", "version": 1, "acknowledged_by": holder}
        | told
        | times
    )


def test_what_others_have_is_taken_over_and_only_ones_own_given_back(module_page: Page) -> None:
    asked: list[tuple[str, Any]] = []

    def answer(route: Route) -> None:
        asked.append((urlsplit(route.request.url).path, route.request.post_data_json))
        route.fulfill(json=alarm("otto", 3) | {"version": 2})

    module_page.route("**/api/v1/alarms/**", answer)
    module_page.evaluate(FOLLOW, [alarm("", 1), alarm("otto", 2), alarm("anna", 3)])
    buttons = module_page.locator("button > span:first-child")
    expect(buttons).to_have_text(["Acknowledge", "Unacknowledge", "Take over from anna"])
    buttons.last.click()
    expect(buttons.last).to_have_text("Unacknowledge")
    buttons.last.click()
    expect(module_page.locator("[aria-busy=true]")).to_have_count(0)
    assert asked == [
        ("/api/v1/alarms/3/acknowledge/", {"previous_user": "anna"}),
        ("/api/v1/alarms/3/unacknowledge/", None),
    ]
    module_page.reload()  # others begin with an empty page


def test_an_alarm_is_seen_taken_and_closed(
    admin_page: Page, watched: WatchedPage, portal: WholePortal
) -> None:
    watched.open("/alarms/")
    expect(admin_page.locator("#live-status .state")).to_have_text("live")
    portal.manage("shell", "--command", REPORT)
    boxes = admin_page.locator(".problem")
    worst = boxes.filter(has_text="b1-hq")
    expect(worst).to_contain_text("not acknowledged")
    others = boxes.filter(has_text="Ask the provider.")
    expect(others.get_by_role("button", name="Take over from otto")).to_be_visible()
    expect(admin_page.locator("#alarm-count b")).to_have_text(str(boxes.count()))
    admin_page.set_viewport_size({"width": 390, "height": 900})
    assert_all_looks(admin_page, "/alarms/ with alarms")

    admin_page.keyboard.press("k")
    expect(worst.get_by_role("button")).to_be_focused()
    admin_page.keyboard.press("Enter")
    expect(worst).to_contain_text("acknowledged by admin")
    expect(worst.get_by_role("button", name="Unacknowledge")).to_be_focused()
    others.get_by_role("button").click()
    expect(worst).to_contain_text("2 alarms")  # of one incident, and now with one holder

    portal.manage("shell", "--command", GONE)
    expect(worst).to_have_count(0)
    admin_page.get_by_role("tab", name="All alarms").click()
    admin_page.get_by_label("State", exact=True).select_option("closed")
    admin_page.get_by_label("Filter").fill("Nothing reaches")
    past = admin_page.locator("#alarm-rows tr")
    expect(past).to_have_count(1)
    expect(past).not_to_contain_text("still open")
    past.get_by_text("History").click()
    expect(past.get_by_role("listitem")).to_have_count(3)
    box = admin_page.get_by_role("region", name="List of alarms")
    assert box.evaluate("box => box.scrollWidth <= box.clientWidth"), "cut off on a narrow page"


def test_a_page_that_gets_no_update_says_so(admin_page: Page, watched: WatchedPage) -> None:
    admin_page.clock.install()
    watched.open("/sites/")
    status = admin_page.locator("#live-status")
    expect(status).to_contain_text("live")
    admin_page.route("**/sites/", lambda _: None)  # never answered
    admin_page.evaluate("import('/static/js/fetched_page.js').then((page) => page.ask())")
    admin_page.clock.run_for(1000)
    admin_page.clock.set_system_time(admin_page.evaluate("Date.now()") / 1000 + 21)
    expect(status).to_contain_text("slow to update this page")
    expect(admin_page.locator("body")).to_have_attribute("data-fresh", "stale")
    admin_page.unroute("**/sites/")
    expect(status).not_to_contain_text("stale")
