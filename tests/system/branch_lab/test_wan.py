"""A branch's page on a real lab: fault, alarm, restore, staleness."""

import os
import re
import signal
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest
from playwright.sync_api import Browser, Locator, Page, expect

from nfvportal.lab.client import LabClient
from tests.bed.pages import WatchedPage, press_until_focused, watched_page
from tests.bed.portal import WholePortal
from tests.support.waiting import wait_until

PAIR = "/wan/pairs/branch-hq/"
# Connections to the demo traffic's receiver, one after the other, for the time of a test; a reset ends them.
TALK = """
import socket
for _ in range(10):
    with socket.create_connection(("10.2.0.10", 5004)) as client:
        client.settimeout(2)
        try:
            client.recv(1)
        except TimeoutError:
            continue
print("whole", end="")
"""
# A live update may show the stored choice while the new one is being saved.
CHOOSE_DURING_AN_UPDATE = """select => {
    select.value = "always";
    select.dispatchEvent(new Event("change", {bubbles: true}));
    select.value = "never";
}"""


@pytest.fixture
def wan_page(admin_page: Page, watched: WatchedPage, lab: LabClient) -> Page:
    """The branch's summary with all links up and carrying measurements."""
    watched.open(PAIR)
    expect(admin_page.locator("#pair-verdict")).to_have_attribute("data-state", "up")
    return admin_page


def card(page: Page, link: str) -> Locator:
    return page.locator(f'[data-link="{link}"]')


def rows(page: Page, link: str) -> Locator:
    return page.locator("#failover-rows tr").filter(has=page.locator('[data-label="Link"]', has_text=link))


def open_tab(page: Page, title: str) -> None:
    page.get_by_role("navigation", name="Site", exact=True).get_by_role("link", name=title).click()
    expect(page).to_have_title(re.compile(f" {title} "))
    page.wait_for_load_state()


@pytest.mark.long
def test_cards_show_what_an_operator_needs(wan_page: Page) -> None:
    for link, capacity in (("fiber", "5.0 Mbit/s"), ("dsl", "2.0 Mbit/s"), ("lte", "1.0 Mbit/s")):
        expect(card(wan_page, link)).to_contain_text(capacity)
        expect(card(wan_page, link).locator('[data-measure="rtt"]')).to_contain_text("ms")
        expect(card(wan_page, link)).to_have_attribute("data-fresh", "live")
    expect(wan_page.locator(".riding [data-subnet]")).to_have_count(3)
    expect(wan_page.locator("#goodput svg.main-svg").first).to_be_visible()
    wan_page.wait_for_timeout(
        4000
    )  # longer than the snapshot is fresh: from now on only measurements keep it so
    expect(wan_page.locator("#pair-verdict")).to_have_attribute("data-state", "up")


@pytest.mark.long
def test_throughput_never_exceeds_the_bandwidth(wan_page: Page) -> None:
    shown = wan_page.evaluate("""async () => {
        const source = document.querySelector('script[src*="pair_page"]').src;
        const { WanModel } = await import(new URL("model.js", source));
        const model = new WanModel();
        const links = [4e6, 10.7e6, null].map((bps, name) => ({ name, capacity_bps: 10e6, goodput_bps: bps }));
        model.takeParts({ links });
        return model.links(0).map((link) => link.goodputBps);
    }""")
    assert shown == [4e6, 10e6, None]


@pytest.mark.long
def test_a_card_is_lossy_while_its_link_loses_packets(wan_page: Page) -> None:
    states = wan_page.evaluate("""async () => {
        const source = document.querySelector('script[src*="pair_page"]').src;
        const { WanModel } = await import(new URL("model.js", source));
        const model = new WanModel({ add() {} });
        model.takeParts({ pair: { state: "up" }, links: ["once", "always"].map((name) => ({ name, state: "up" })) });
        const rows = [{ name: "once", loss_ratio: 0.04 }, { name: "always", loss_ratio: 0, high_loss_ratio: 0.04 }];
        model.apply("telemetry", rows, 8);
        return [model.pairNow.state, ...model.links(8).map((link) => link.state)];
    }""")
    assert states == ["degraded", "up", "lossy"]


@pytest.mark.long
def test_keyboard_only_fault_and_restore(browser: Browser, portal: WholePortal, lab: LabClient) -> None:
    with watched_page(browser, portal.url) as watched:
        page = watched.page
        log_in_by_keyboard(watched, portal.password)
        expect(page.locator("#pair-verdict")).to_have_attribute("data-state", "up")
        page.keyboard.press("1")
        expect(card(page, "fiber")).to_be_focused()
        press_until_focused(page, page.get_by_role("button", name="Black-hole fiber"))
        page.keyboard.press("Enter")
        expect(card(page, "fiber")).to_have_attribute("data-state", "down")
        expect(card(page, "fiber").locator("[data-subnet]")).to_have_count(0)
        page.keyboard.press("1")
        press_until_focused(page, page.get_by_role("button", name="Restore fiber"))
        page.keyboard.press("Enter")
        expect(card(page, "fiber")).to_have_attribute("data-state", "up")
        expect(page.locator("#latest")).to_contain_text("fiber at")
        open_tab(page, "WAN")
        for column in (0, 3):
            expect(rows(page, "fiber").first.locator("td.figure").nth(column)).to_contain_text("ms")
        page.go_back()
        page.get_by_role("link", name="Last failover").click()
        expect(page.locator("#failover-chart svg.main-svg").first).to_be_visible()


def log_in_by_keyboard(watched: WatchedPage, password: str) -> None:
    watched.open(f"/login/?next={PAIR}")
    page = watched.page
    press_until_focused(page, page.get_by_label("Username"))
    page.keyboard.type("admin")
    page.keyboard.press("Tab")
    page.keyboard.type(password)
    page.keyboard.press("Enter")
    page.wait_for_url("**/sites/**")


@pytest.mark.long
def test_page_says_stale_while_the_web_process_is_gone(
    wan_page: Page, watched: WatchedPage, portal: WholePortal
) -> None:
    """The supervisor starts it again; the page finds back by itself."""
    watched.expected += ["WebSocket connection", "Failed to load resource", "ERR_"]
    status = wan_page.locator("#live-status .state")
    expect(status).to_have_text("live")
    os.kill(portal.instance()["pids"]["web"], signal.SIGKILL)
    expect(status).to_contain_text("stale since")
    expect(card(wan_page, "fiber")).to_have_attribute("data-fresh", "stale")
    expect(status).to_have_text("live")
    expect(card(wan_page, "fiber")).to_have_attribute("data-fresh", "live")


@pytest.mark.long
def test_page_says_stale_when_the_web_process_hangs(
    wan_page: Page, watched: WatchedPage, portal: WholePortal
) -> None:
    """An open socket without a word is not live. Who would wake the process hangs too."""
    watched.expected += ["WebSocket connection", "Failed to load resource", "ERR_"]
    status = wan_page.locator("#live-status .state")
    expect(status).to_have_text("live")
    hanging = portal.process.pid, portal.instance()["pids"]["web"]
    for pid in hanging:
        os.kill(pid, signal.SIGSTOP)
    try:
        expect(status).to_contain_text("stale since")
        expect(card(wan_page, "fiber").locator(".stale-note")).to_contain_text("Stale")
    finally:
        for pid in hanging:
            os.kill(pid, signal.SIGCONT)
    expect(status).to_have_text("live")


@pytest.mark.long
def test_hung_agent_is_marked_and_comes_back(wan_page: Page, lab: LabClient) -> None:
    agents = {node["name"]: node["agent"] for node in lab.status()["nodes"]}
    pid = str(agents["gw-a"]["pid"])
    lab.exec("gw-a", ["kill", "-STOP", pid])
    try:
        expect(card(wan_page, "fiber")).to_have_attribute("data-fresh", "stale")
        expect(card(wan_page, "fiber").locator(".state").first).to_have_attribute("data-state", "stale")
        expect(card(wan_page, "fiber").locator(".stale-note")).to_contain_text("No measurement")
        expect(wan_page.locator("#live-status .state")).to_have_text("live")
    finally:
        lab.exec("gw-a", ["kill", "-CONT", pid])
    expect(card(wan_page, "fiber")).to_have_attribute("data-fresh", "live")
    expect(wan_page.locator("#pair-verdict")).to_have_attribute("data-state", "up")


@pytest.mark.long
def test_list_shows_what_is_wrong_first_and_is_filtered_by_typing(
    wan_page: Page, watched: WatchedPage, lab: LabClient
) -> None:
    watched.open("/wan/")
    row = wan_page.locator('#pairs [data-pair="branch-hq"]')
    expect(row).to_have_attribute("data-state", "up")
    expect(row.locator(".link-marks")).to_contain_text("Mbit/s")
    lab.fault("dsl", "blackhole")
    expect(row).to_have_attribute("data-state", "degraded")
    expect(row).to_contain_text("dsl is down, traffic uses")
    expect(wan_page.locator("#verdict")).to_contain_text("1 degraded")
    wan_page.keyboard.press("/")
    wan_page.keyboard.type("branch lte degr")
    expect(row).to_be_visible()
    wan_page.keyboard.type("x")
    expect(row).to_have_count(0)
    expect(wan_page.get_by_text("Nothing matches the filter.")).to_be_visible()
    watched.open("/wan/pairs/?find=headquarters")
    row.get_by_role("link").click()
    expect(card(wan_page, "dsl")).to_have_attribute("data-state", "down")


@pytest.mark.long
def test_hosts_without_multipath_tcp_use_all_links_by_one_switch(wan_page: Page, lab: LabClient) -> None:
    open_tab(wan_page, "WAN")
    words = wan_page.locator("#proxy-state")
    expect(words).to_contain_text("one link at a time")
    wan_page.get_by_role("button", name="Enable TCP proxy").click()
    expect(words).to_contain_text("0 active connections")
    with ThreadPoolExecutor() as pool:
        talk = pool.submit(lab.exec, "branch-legacy", [sys.executable, "-c", TALK], 60.0)
        expect(words).to_contain_text("1 active connection")
        wan_page.get_by_role("button", name="Disable TCP proxy").click()
        expect(words).to_contain_text("one link at a time")
        assert talk.result()["stdout"] == "whole", "as the page said beside the button"


@pytest.mark.long
def test_an_application_gets_its_own_queue_by_one_switch_and_shows_where_it_rides(wan_page: Page) -> None:
    open_tab(wan_page, "Traffic")
    calls = wan_page.locator("#classes tr", has_text="Voice")
    expect(calls.locator("td").first).to_have_text("–")
    calls.get_by_role("button", name="Enable: Voice").click()
    expect(calls.locator("td").first).to_contain_text("kbit/s")
    expect(wan_page.locator("#qos-notes")).to_contain_text("Subnet 1 uses fiber")
    with wan_page.expect_request(lambda request: request.method == "PATCH") as saved:
        calls.get_by_role("combobox").evaluate(CHOOSE_DURING_AN_UPDATE)
    assert saved.value.post_data_json == {"call_copies": "always"}
    if os.geteuid() == 0:  # in the lab of others nobody may change packets
        expect(calls.locator("td.figure", has_text="kbit/s")).to_have_count(2)
    calls.get_by_role("button", name="Disable: Voice").click()
    expect(calls.locator("td").first).to_have_text("–")


@pytest.mark.long
def test_a_drill_is_begun_and_called_off_by_keyboard(wan_page: Page) -> None:
    open_tab(wan_page, "WAN")
    wan_page.get_by_label("Link", exact=True).select_option("lte")
    wan_page.get_by_label("Duration (s)").fill("600")
    wan_page.keyboard.press("Enter")
    expect(rows(wan_page, "lte").first).to_contain_text("(test)")
    wan_page.get_by_role("button", name="Cancel test").press("Enter")
    expect(wan_page.locator("#tests")).to_contain_text("stopped by")
    expect(wan_page.get_by_label("Link", exact=True)).to_be_focused()
    expect(rows(wan_page, "lte").first).not_to_contain_text("not yet")


@pytest.mark.long
def test_link_is_drained_and_returned_to_service(wan_page: Page) -> None:
    lte = card(wan_page, "lte")
    lte.get_by_role("button", name="Drain lte").click()
    expect(lte.locator(".drain")).to_contain_text("Maintenance")
    expect(lte.locator("[data-subnet]")).to_have_count(0)
    expect(wan_page.locator("#pair-verdict")).to_contain_text("lte is drained")
    lte.get_by_role("button", name="Undrain lte").click()
    expect(lte.locator(".drain")).to_be_hidden()
    expect(lte.locator("[data-subnet]")).to_have_count(1)


@pytest.mark.long
def test_disjoint_paths_are_switched_on_the_tab_wan(wan_page: Page, lab: LabClient) -> None:
    open_tab(wan_page, "WAN")
    wan_page.get_by_role("button", name="Enable disjoint paths").click()
    expect(wan_page.locator("#disjoint-state")).to_contain_text("Enabled")
    wait_until(lambda: "detours" in lab.exec("gw-b", ["nft", "list", "maps"])["stdout"], "the hub separates")
    wan_page.get_by_role("button", name="Disable disjoint paths").click()
    expect(wan_page.locator("#disjoint-state")).to_contain_text("Disabled")
