"""The drawing board of chains: drawn by drag and by keyboard, undone, saved, merged."""

from collections.abc import Callable

import pytest
from playwright.sync_api import Browser, Dialog, Locator, Page, expect

from tests.bed.pages import USER_PASSWORD, WatchedPage, press_until_focused, watched_page
from tests.bed.portal import WholePortal
from tests.system.pages.chain_editor import DRAWN, call, cards, chain_body, chain_delete, drawn
from tests.system.pages.chain_editor import chain as chain
from tests.system.pages.looks import assert_all_looks


@pytest.fixture
def board(admin_page: Page, watched: WatchedPage) -> Page:
    """An empty drawing board with its palette."""
    watched.open("/chains/new/")
    admin_page.get_by_label("Show models and test types").check()
    expect(admin_page.locator('.palette-item[data-type="vpn"]')).to_be_visible()
    return admin_page


@pytest.mark.long
def test_models_and_test_types_are_behind_a_switch(board: Page) -> None:
    board.get_by_label("Show models and test types").uncheck()
    expect(board.locator('.palette-item[data-type="firewall"]')).to_be_visible()
    for type_ in ("vpn", "waiter", "cache"):
        expect(board.locator(f'.palette-item[data-type="{type_}"]')).to_be_hidden()
    board.get_by_role("searchbox", name="Network functions").fill("compression")
    board.keyboard.press("Enter")
    expect(board.get_by_text("Only a model or test type matches.")).to_be_visible()
    expect(cards(board)).to_have_count(0)


def drag(page: Page, source: Locator, target: Locator, *, x_ratio: float = 0.5) -> None:
    """Drag with the mouse, as a hand does: in steps."""
    page.locator("#strip").evaluate("strip => strip.scrollIntoView({block: 'center'})")
    source.scroll_into_view_if_needed()
    start, end = source.bounding_box(), target.bounding_box()
    assert start is not None
    assert end is not None
    page.mouse.move(start["x"] + 30, start["y"] + start["height"] / 2)
    page.mouse.down()
    page.mouse.move(start["x"] + 45, start["y"] + start["height"] / 2 + 5)
    page.mouse.move(end["x"] + end["width"] * x_ratio, end["y"] + end["height"] / 2, steps=8)
    page.mouse.up()


def pair(page: Page, first: int, second: int) -> Locator:
    return page.locator(f'.pair-cell[data-pair="{first}-{second}"]')


def test_new_chains_and_nfs_have_the_defaults_and_stored_ones_their_values(board, watched, chain) -> None:
    expect(board.get_by_label("Server failover")).to_be_checked()
    board.locator('.palette-item[data-type="url_filter"]').get_by_role("button").click()
    for label in ("MPTCP-aware", "Block QUIC"):
        expect(board.get_by_label(label, exact=True)).to_be_checked()
    board.get_by_label("Type", exact=True).select_option("monitor")
    expect(board.get_by_label("MPTCP-aware", exact=True)).not_to_be_checked()
    expect(board.get_by_label("Both directions", exact=True)).to_be_checked()
    expect(board.locator("#nf-params")).not_to_contain_text("blocks_quic")
    for _ in range(2):
        board.locator("#undo").click()
    watched.open(f"/chains/{chain('stored', 'monitor', fails_over=False)}/")
    drawn(board, "monitor")
    expect(board.get_by_label("Server failover")).not_to_be_checked()


def test_a_chain_is_drawn_by_drag(board: Page) -> None:
    for number, type_ in enumerate(["vpn", "firewall", "load_balancer"]):
        drag(
            board, board.locator(f'.palette-item[data-type="{type_}"]'), board.locator("#strip"), x_ratio=0.97
        )
        expect(cards(board)).to_have_count(number + 1)
    drawn(board, "vpn", "firewall", "load-balancer")
    drag(board, board.locator('.palette-item[data-type="monitor"]'), cards(board).nth(1), x_ratio=0.1)
    drawn(board, "vpn", "monitor", "firewall", "load-balancer")
    drag(board, cards(board).nth(3).locator(".nf-main"), cards(board).nth(0), x_ratio=0.1)
    drawn(board, "load-balancer", "vpn", "monitor", "firewall")
    expect(board.locator("#nf-title")).to_have_text("3 monitor")


@pytest.mark.long
def test_a_drag_beside_the_board_changes_nothing(board: Page) -> None:
    drag(board, board.locator('.palette-item[data-type="vpn"]'), board.locator("#capacity-title"))
    expect(cards(board)).to_have_count(0)
    expect(board.locator("#undo")).to_be_disabled()


@pytest.mark.long
def test_keyboard_only_draw_move_remove_undo_and_save(
    board: Page, chain: Callable[..., str], watched: WatchedPage
) -> None:
    search = board.get_by_role("searchbox", name="Network functions")
    board.get_by_label("Display name").focus()
    press_until_focused(board, search)
    for words in ("vpn", "load", "flow mon"):
        board.keyboard.press("Control+A")
        board.keyboard.type(words)
        board.keyboard.press("Enter")
    board.keyboard.press("Control+A")
    board.keyboard.press("Delete")
    press_until_focused(board, board.get_by_role("button", name="Add Firewall", exact=True))
    board.keyboard.press("Enter")
    drawn(board, "vpn", "load-balancer", "monitor", "firewall")
    press_until_focused(board, cards(board).nth(1).locator(".nf-main"))
    board.keyboard.press("Alt+ArrowRight")
    board.keyboard.press("Alt+ArrowRight")
    drawn(board, "vpn", "monitor", "firewall", "load-balancer")
    expect(cards(board).nth(3).locator(".nf-main")).to_be_focused()
    board.keyboard.press("ArrowLeft")
    board.keyboard.press("Delete")
    drawn(board, "vpn", "monitor", "load-balancer")
    board.keyboard.press("Control+z")
    drawn(board, "vpn", "monitor", "firewall", "load-balancer")
    board.keyboard.press("Control+Shift+Z")
    drawn(board, "vpn", "monitor", "load-balancer")
    board.keyboard.press("Control+z")
    press_until_focused(board, board.get_by_role("textbox", name="Name", exact=True), "Shift+Tab")
    board.keyboard.type("by-keyboard")
    press_until_focused(board, board.get_by_label("Rate, packets/s"), limit=90)
    board.keyboard.press("Control+A")
    board.keyboard.type("300")
    with board.expect_event("load"):
        board.keyboard.press("Control+s")
    assert board.url.endswith("/chains/by-keyboard/")
    drawn(board, "vpn", "monitor", "firewall", "load-balancer")
    expect(board.get_by_label("Rate, packets/s")).to_have_value("300")
    chain_delete(board, "by-keyboard")


def test_pairs_say_why_at_once(board: Page) -> None:
    """This portal knows no server; the pairs are decided all the same."""
    for type_ in DRAWN:
        board.locator(f'.palette-item[data-type="{type_}"]').get_by_role("button").click()
    expect(board.locator(".pair-cell")).to_have_count(6)
    expect(pair(board, 1, 2)).to_have_attribute("data-kind", "ok")
    expect(pair(board, 0, 1)).to_have_attribute("data-kind", "no")
    expect(pair(board, 0, 1)).to_contain_text("sequential")
    pair(board, 0, 1).focus()
    expect(board.locator(".pair-told")).to_contain_text("vpn then monitor: sequential. vpn adds or removes")
    rows = board.get_by_role("region", name="Reasons as a table").locator("tbody tr")
    expect(rows).to_have_count(6)
    expect(rows.nth(3)).to_contain_text("monitor → firewall")
    panel = board.locator("#proposal")
    expect(panel).to_have_attribute("data-answer", "infeasible")
    expect(panel.locator('[data-infeasible="capacity"]')).to_contain_text("No chain server is available")


def test_settings_are_checked_where_they_are_typed(board: Page) -> None:
    rate, error = board.get_by_label("Rate, packets/s"), board.locator('[data-field="rate_pps"] .field-error')
    rate.fill("1,000")
    expect(error).to_contain_text("is ambiguous")
    rate.fill("1 000")
    expect(error).to_be_empty()
    board.locator('.palette-item[data-type="firewall"]').get_by_role("button").click()
    board.get_by_label("Edit as JSON").check()
    params = board.get_by_label("Parameters (JSON)")
    params.fill('{"rules": [')
    expect(board.locator('[data-field="nfs[0].params"] .field-error')).to_contain_text("invalid JSON")
    expect(board.locator("#save")).to_be_disabled()
    board.get_by_label("Edit as JSON").click()
    expect(params).to_have_value('{"rules": [')
    expect(params).to_be_focused()
    params.fill('{"no_such_setting": 1}')
    board.get_by_role("textbox", name="Name", exact=True).fill("never-saved")
    expect(board.locator('[data-problem="nfs[0].params.no_such_setting"]')).to_contain_text("known: default")
    expect(board.locator("#save")).to_be_disabled()
    params.fill("{}")
    expect(board.locator('[data-problem^="nfs[0]"]')).to_have_count(0)
    board.get_by_text("Planning model").click()
    board.get_by_label("Override service time").check()
    mean = board.get_by_label("Service time, mean, µs")
    mean.fill("55")
    expect(cards(board).first).to_contain_text("55.0 µs (override)")
    board.locator("#undo").click()
    expect(mean).to_have_value("20")
    board.locator("#redo").click()
    expect(mean).to_have_value("55")


@pytest.mark.long
def test_two_operators_get_the_merge_view(
    browser: Browser, portal: WholePortal, watched: WatchedPage, admin_page: Page, chain: Callable[..., str]
) -> None:
    name = chain("both-draw", "vpn", "monitor", slo_p99_ms=20)
    watched.expected.append("status of 412")
    watched.open(f"/chains/{name}/")
    drawn(admin_page, "vpn", "monitor")
    admin_page.get_by_label("Rate, packets/s").fill("333")
    admin_page.get_by_label("p99 latency target, ms").fill("5")
    with watched_page(browser, portal.url) as other:
        other.log_in("otto", USER_PASSWORD, then=f"/chains/{name}/")
        drawn(other.page, "vpn", "monitor")
        other.page.get_by_label("p99 latency target, ms").fill("7")
        other.page.locator('.palette-item[data-type="firewall"]').get_by_role("button").click()
        other.page.locator("#save").click()
        expect(other.page.locator("#save-state")).to_have_text("saved, version 2")
        expect(admin_page.locator("#editor-notice")).to_contain_text("otto saved version 2")
        admin_page.locator("#save").click()
        dialog = admin_page.get_by_role("dialog", name="Resolve edit conflict")
        expect(dialog).to_contain_text("otto saved version 2 while you were editing")
        row = dialog.locator('[data-field="slo_p99_ms"]')
        expect(row).to_have_attribute("data-conflict", "true")
        expect(row.locator("td")).to_have_text(["20", "p99 target, ms: mine: 5", "p99 target, ms: theirs: 7"])
        expect(dialog.locator('[data-field="rate_pps"] input[value="mine"]')).to_be_checked()
        expect(dialog.locator('[data-field="nf:firewall"] input[value="theirs"]')).to_be_checked()
        save = dialog.get_by_role("button", name="Save the merged chain")
        expect(save).to_be_disabled()
        row.get_by_role("radio").first.check()
        save.click()
        expect(admin_page.locator("#save-state")).to_have_text("saved, version 3")
        drawn(admin_page, "vpn", "monitor", "firewall")
        expect(other.page.get_by_label("Rate, packets/s")).to_have_value("333")
        expect(other.page.get_by_label("p99 latency target, ms")).to_have_value("5")
        expect(other.page.locator("#editor-notice")).to_contain_text("saved version 3")
    admin_page.keyboard.press("Control+z")
    expect(admin_page.get_by_label("p99 latency target, ms")).to_have_value("7")
    drawn(admin_page, "vpn", "monitor", "firewall")
    expect(admin_page.locator("#undo")).to_be_disabled()


@pytest.mark.long
def test_merge_now_saves_the_rules_of_both(
    watched: WatchedPage, admin_page: Page, chain: Callable[..., str]
) -> None:
    def firewall(*rules):
        return [{"name": "wall", "type": "firewall", "params": {"rules": list(rules)}}]

    name, theirs = chain("both-add", nfs=firewall()), {"action": "deny", "proto": "tcp"}
    watched.open(f"/chains/{name}/")
    admin_page.get_by_role("button", name="Add rule").click()
    admin_page.locator("#nf-params").get_by_label("Action", exact=True).select_option("allow")
    body = chain_body(name, []) | {"nfs": firewall(theirs)}
    call(admin_page, "PUT", f"chains/{name}/", body, {"If-Match": '"1"'})
    admin_page.get_by_role("button", name="Merge now").click()
    dialog = admin_page.get_by_role("dialog", name="Resolve edit conflict")
    expect(dialog).to_contain_text("+ action allow")
    expect(dialog.get_by_role("radio", name="Keep both changes")).to_be_checked()
    dialog.get_by_role("button", name="Save the merged chain").click()
    expect(admin_page.locator("#save-state")).to_have_text("saved, version 3")
    rules = call(admin_page, "GET", f"chains/{name}/")["nfs"][0]["params"]["rules"]
    assert rules == [theirs, {"action": "allow"}]


@pytest.mark.long
def test_a_refused_merge_loses_nothing(
    watched: WatchedPage, admin_page: Page, chain: Callable[..., str]
) -> None:
    name = chain("keeps-mine", "vpn", "monitor")
    watched.expected.append("status of 412")
    watched.open(f"/chains/{name}/")
    drawn(admin_page, "vpn", "monitor")
    admin_page.get_by_role("textbox", name="Display name").fill("Mine")
    call(admin_page, "PUT", f"chains/{name}/", chain_body(name, ["vpn"], title="Theirs"), {"If-Match": '"1"'})
    admin_page.locator("#save").click()
    admin_page.get_by_role("dialog").get_by_role("button", name="Continue editing").click()
    expect(admin_page.get_by_role("textbox", name="Display name")).to_have_value("Mine")
    expect(admin_page.locator("#editor-notice")).to_contain_text("Your changes are kept")
    expect(admin_page.locator("#editor")).to_have_attribute("data-dirty", "true")


@pytest.mark.long
def test_a_failed_save_and_a_reload_lose_nothing(
    watched: WatchedPage, admin_page: Page, chain: Callable[..., str]
) -> None:
    name = chain("keeps-all", "vpn")
    watched.expected += ["ERR_", "Failed to load resource"]
    watched.open(f"/chains/{name}/")
    drawn(admin_page, "vpn")
    admin_page.locator('.palette-item[data-type="monitor"]').get_by_role("button").click()
    admin_page.route(
        f"**/chains/{name}/",
        lambda route: route.abort() if route.request.method == "PUT" else route.continue_(),
    )
    admin_page.locator("#save").click()
    expect(admin_page.locator("#editor-notice")).to_contain_text("the portal is unreachable")
    drawn(admin_page, "vpn", "monitor")
    asked: list[str] = []

    def leave(dialog: Dialog) -> None:
        asked.append(dialog.type)
        dialog.accept()

    admin_page.on("dialog", leave)
    admin_page.reload()
    assert asked == ["beforeunload"]
    admin_page.get_by_role("button", name="Restore changes").click()
    drawn(admin_page, "vpn", "monitor")
    admin_page.unroute(f"**/chains/{name}/")
    admin_page.locator("#save").click()
    expect(admin_page.locator("#save-state")).to_have_text("saved, version 2")


@pytest.mark.long
def test_what_somebody_else_saves_shows_at_once(
    watched: WatchedPage, admin_page: Page, chain: Callable[..., str]
) -> None:
    name = chain("shown-at-once", "vpn")
    watched.open(f"/chains/{name}/")
    drawn(admin_page, "vpn")
    call(admin_page, "PUT", f"chains/{name}/", chain_body(name, ["vpn", "ids"]), {"If-Match": '"1"'})
    drawn(admin_page, "vpn", "ids")
    expect(admin_page.locator("#save-state")).to_have_text("saved, version 2")


@pytest.mark.long
def test_models_are_listed_apart_and_vpn_is_labelled(board: Page) -> None:
    label = "unfit for protecting real traffic"
    running = board.get_by_role("list", name="Types that run")
    models = board.get_by_role("list", name="Models for planning only")
    expect(models.locator('[data-type="cache"]')).to_have_count(1)
    expect(running).not_to_contain_text("model only")
    board.get_by_role("searchbox", name="Network functions").fill("vpn")
    expect(board.get_by_text("Types for tests")).to_be_hidden()
    expect(models.locator('[data-type="vpn"]')).to_contain_text(label)
    board.keyboard.press("Enter")
    expect(cards(board).first).to_contain_text(label)
    board.get_by_role("button", name="Undo").click()


@pytest.mark.long
def test_the_editor_fits_and_reads(admin_page: Page, watched: WatchedPage) -> None:
    admin_page.emulate_media(reduced_motion="reduce")
    drawing = f"/chains/new/?draw={','.join(DRAWN)}"
    watched.open(drawing)
    expect(admin_page.locator(".pair-cell")).to_have_count(6)
    cards(admin_page).first.locator(".nf-main").click()
    expect(admin_page.locator("#proposal")).to_have_attribute("data-advice", "fresh")
    assert_all_looks(admin_page, drawing)
