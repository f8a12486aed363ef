"""A chain on real servers, by the browser alone: drawn, planned, applied, watched, traced, re-planned, rolled back.

What is done to the live chain is done with the keyboard; ``tests/system/pages/test_chain_editor.py`` draws with it.
"""

import re
import sys
from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, Locator, Page, expect

from nfvportal.lab.client import LabClient
from tests.bed.pages import USER_PASSWORD, WatchedPage, press_until_focused, watched_page
from tests.bed.portal import WholePortal
from tests.system.pages.chain_editor import DRAWN, chain_delete, drawn
from tests.system.pages.looks import assert_fits_and_reads

pytestmark = pytest.mark.long

SETTINGS = {
    "firewall": '{"default": "allow"}',
    "vpn": '{"key": "only a key of a test"}',
    "load-balancer": '{"vip": "10.9.0.99", "backends": [{"address": "10.9.0.20"}]}',
}
# What a network function cannot be asked for, a plain sender gives: 100 datagrams a second until it is ended.
SENDER = """
import socket, time
link = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
while True:
    link.sendto(bytes(400), ("10.9.0.20", 9))
    time.sleep(0.01)
"""
START = '"$@" >/dev/null 2>&1 </dev/null & echo $!'


@pytest.fixture(scope="module", autouse=True)
def sender(lab: LabClient) -> Iterator[None]:
    """Packets on their way from generator to sink."""
    started = lab.exec("dc-generator", ["sh", "-c", START, "sh", sys.executable, "-c", SENDER])
    yield
    lab.exec("dc-generator", ["kill", started["stdout"].strip()])


@pytest.fixture
def live_chain(admin_page: Page, watched: WatchedPage) -> Iterator[str]:
    """The name of a chain that is taken off the devices and deleted after the test."""
    name = "drawn-live"
    yield name
    watched.open(f"/chains/{name}/")
    remove = operation(admin_page, "remove")
    expect(admin_page.locator("#chain")).to_have_attribute("data-loaded", "true")
    if remove.is_enabled():
        remove.click()
        admin_page.get_by_role("dialog").get_by_role("button", name="Undeploy").click()
        job_ends(admin_page, "Undeploy")
        expect(admin_page.locator("#live")).to_be_hidden()
    chain_delete(admin_page, name)


def operation(page: Page, name: str) -> Locator:
    return page.locator(f'[data-operation="{name}"]')


def job_ends(page: Page, words: str) -> None:
    """Wait until the job that these words name has succeeded."""
    chip = page.locator("#job-line .state")
    expect(chip).to_have_text(re.compile(f"{words}.*: (succeeded|failed|cancelled|not started)"))
    assert "succeeded" in chip.inner_text(), page.locator("#job-line").inner_text()


def draw(page: Page, name: str, rate: str) -> None:
    """Draw VPN, monitor, firewall, load balancer with their settings."""
    page.get_by_label("Show models and test types").check()
    for type_ in ("vpn", "monitor", "firewall", "load_balancer"):
        page.locator(f'.palette-item[data-type="{type_}"]').get_by_role("button").click()
    page.get_by_label("Edit as JSON").check()
    for nf, params in SETTINGS.items():
        page.locator(f'#strip .nf-card[data-nf="{nf}"] .nf-main').click()
        page.get_by_label("Parameters (JSON)").fill(params)
    page.get_by_role("textbox", name="Name", exact=True).fill(name)
    page.get_by_label("Rate, packets/s").fill(rate)
    page.get_by_label("p99 latency target, ms").fill("500")


def press(page: Page, button: Locator) -> None:
    """Reach a button with the keyboard and press it."""
    expect(button).to_be_enabled()
    press_until_focused(page, button)
    page.keyboard.press("Enter")


def save_and_apply(page: Page, *changes: str) -> None:
    """Confirm the one preview, which must list these changes."""
    press(page, page.get_by_role("button", name="Save and apply"))
    preview = page.get_by_role("dialog", name="Apply these changes?")
    expect(preview.locator("ins")).to_contain_text(list(changes))
    expect(preview).to_contain_text("unfit for protecting real traffic")
    expect(preview.get_by_role("status")).to_contain_text("would end: ")
    assert_fits_and_reads(page, "the preview")
    press(page, preview.get_by_role("button", name="Apply"))
    job_ends(page, "Apply plan")


def newest_plans(page: Page) -> tuple[Locator, Locator]:
    """The boxes that choose the live plan and the one below it; drift may bring another plan at any time."""
    box = (
        page.locator("#plans tr")
        .filter(has=page.locator('.state[data-state="up"]'))
        .locator("[data-compare]")
    )
    live = int(box.get_attribute("value") or 0)
    ids = [int(each.get_attribute("value") or 0) for each in page.locator("[data-compare]").all()]
    one, other = (
        page.locator(f'[data-compare][value="{id_}"]')
        for id_ in (live, max(id_ for id_ in ids if id_ < live))
    )
    return one, other


def epoch(page: Page) -> int:
    found = re.search(r"deployment (\d+)", page.locator("#verdict .verdict-words").inner_text())
    assert found
    return int(found[1])


def test_the_hybrid_chain_and_its_latency_show_at_once(admin_page: Page, watched: WatchedPage) -> None:
    board = admin_page
    watched.open("/chains/new/")
    board.get_by_label("Show models and test types").check()
    for type_ in DRAWN:
        board.locator(f'.palette-item[data-type="{type_}"]').get_by_role("button").click()
    board.get_by_label("Rate, packets/s").fill("200")
    panel = board.locator("#proposal")
    expect(panel).to_have_attribute("data-advice", "fresh")
    expect(panel.locator('[data-figure="p99"] .big')).to_contain_text(re.compile(r"µs|ms"))
    expect(panel.locator(".formula")).to_contain_text("vpn")
    expect(panel.locator(".graph")).to_have_attribute("data-nodes", re.compile(r"\d+"))
    graph = panel.get_by_role("group", name=re.compile("Hybrid chain: vpn"))
    graph.focus()
    board.keyboard.press("ArrowRight")
    expect(panel.locator(".graph-told")).to_contain_text("Ingress at")
    board.keyboard.press("ArrowRight")
    expect(panel.locator(".graph-told")).to_contain_text(re.compile("vpn on |Mirror on "))
    board.get_by_label("p99 latency target, ms").fill("0.01")
    expect(panel).to_have_attribute("data-answer", "infeasible")
    expect(panel.locator("[data-infeasible]")).to_contain_text("Latency target not met")


def assert_counters_move(page):
    page.get_by_role("tab", name="Counters").click()
    hops = page.locator("#hops tr").filter(has_not_text="return")
    for name in ("vpn", "monitor", "firewall", "load-balancer"):
        expect(hops.filter(has_text=name).locator('[data-label="Out"]')).to_have_text(re.compile("[1-9]"))
    back = page.locator("#hops tr").filter(has_text="return")
    expect(back.first).to_contain_text("return path")
    expect(back.filter(has_text="firewall")).to_contain_text("return: 2 firewall")
    expect(page.locator("#spread svg.main-svg").first).to_be_visible()
    expect(page.locator("#branches svg.main-svg").first).to_be_visible()
    expect(page.locator("#histograms svg.main-svg").first).to_be_visible()
    histograms = page.locator("#histograms-table tbody tr")
    expect(histograms.filter(has_text="firewall")).to_contain_text(re.compile("[1-9]"))
    for chart in page.locator("#counters .chart").all():
        assert chart.evaluate("chart => chart.scrollHeight <= chart.clientHeight + 1"), "a chart is cut off"


def test_drawn_planned_applied_traced_replanned_rolled_back(
    browser: Browser, portal: WholePortal, admin_page: Page, watched: WatchedPage, live_chain: str
) -> None:
    page = admin_page
    watched.open("/chains/new/")
    draw(page, live_chain, "100")
    save_and_apply(page, "key: secret", "if no rule matches: allow")
    drawn(page, "vpn", "monitor", "firewall", "load-balancer")
    verdict = page.locator("#verdict")
    expect(verdict).to_have_attribute("data-state", "up")
    first = epoch(page)
    expect(page.locator("#live-graph svg")).to_be_visible()
    expect(page.locator('#measured [data-label="Measured"]').nth(1)).to_contain_text(re.compile("µs|ms"))
    assert_counters_move(page)
    page.get_by_role("tab", name="Deployment").click()
    expect(page.locator("#deployed-devices tr").filter(has_text="dc-classifier")).to_contain_text("applied")

    press(page, operation(page, "trace"))
    job_ends(page, "Trace a packet")
    rows = page.locator("#trace tbody tr")
    for name in ("vpn", "monitor", "firewall", "load-balancer"):
        expect(rows.filter(has_text=name)).to_have_count(1)
    expect(page.locator("#live-graph .graph")).to_have_attribute(
        "data-path", re.compile("ingress.*nf-0.*egress")
    )

    press(page, operation(page, "verify"))
    job_ends(page, "Verify plan")
    met = page.locator("#verified tbody tr")
    expect(met.filter(has_text="default: allow")).to_contain_text(re.compile("[1-9]"))
    cautions = page.locator("#proposal [data-caution]")
    expect(cautions).to_contain_text(["unfit for protecting real traffic", "hosts may send at most 1476"])
    expect(page.locator("#proposal [data-replies]")).to_contain_text("load-balancer → firewall")

    page.get_by_role("tab", name="Editor").click()
    page.get_by_label("Rate, packets/s").fill("150")
    expect(operation(page, "plan")).to_have_text("Save and plan")
    save_and_apply(page, "150")
    expect(verdict).to_contain_text(f"deployment {first + 1}")
    expect(verdict).to_have_attribute("data-state", "up")
    expect(page.locator('#measured [data-label="Predicted"]').last).to_have_text("150")
    page.get_by_role("tab", name="History").click()
    live, older = newest_plans(page)
    older.check()
    live.check()
    page.locator("#compare").click()
    expect(page.locator("#plan-diff")).to_contain_text("predicted p99")

    press(page, operation(page, "rollback"))
    press(page, page.locator("#confirm-apply").get_by_role("button", name="Roll back"))
    job_ends(page, "Apply plan")
    expect(verdict).to_contain_text(f"deployment {first + 2}")
    page.get_by_role("tab", name="Status").click()
    expect(page.locator('#measured [data-label="Predicted"]').last).to_have_text("100")

    with watched_page(browser, portal.url, viewport={"width": 390, "height": 844}) as viewer:
        viewer.log_in("vera", USER_PASSWORD, then=f"/chains/{live_chain}/")
        expect(viewer.page.locator("#verdict")).to_have_attribute("data-state", "up")
        expect(viewer.page.locator("[data-operation]")).to_have_count(0)
        assert_fits_and_reads(viewer.page, "live, narrow")
        viewer.page.get_by_role("tab", name="Definition").click()
        expect(viewer.page.locator("#proposal svg")).to_be_visible()
        viewer.open("/chains/")
        row = viewer.page.locator(f'[data-key="{live_chain}"]')
        expect(row).to_contain_text("within 500 ms")
        expect(row).to_contain_text("packets/s")


def test_a_lost_connection_makes_the_list_stale(
    admin_page: Page, watched: WatchedPage, portal: WholePortal
) -> None:
    """What is old says so; nothing looks live that is not."""
    watched.expected += ["WebSocket connection", "Failed to load resource", "ERR_"]
    watched.open("/chains/")
    expect(admin_page.locator("#live-status .state")).to_have_text("live")
    admin_page.context.set_offline(True)
    expect(admin_page.locator("#live-status .state")).to_contain_text("stale since")
    expect(admin_page.locator("#verdict .stale-note")).to_be_visible()
    admin_page.context.set_offline(False)
    expect(admin_page.locator("#live-status .state")).to_have_text("live")
