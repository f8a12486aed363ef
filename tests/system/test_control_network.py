"""An operator cuts and repairs the lab's control network in the browser."""

import re
from contextlib import suppress
from functools import partial
from typing import Literal

import pytest
from playwright.sync_api import Error as PlaywrightError
from playwright.sync_api import Page, expect

from tests.bed.pages import press_until_focused, watched_page
from tests.bed.portal import whole_portal
from tests.support.chromium import MISSING, chromium, chromium_path
from tests.support.waiting import wait_until
from tests.system.pages.looks import assert_all_looks, assert_fits_and_reads, look

CUTS = ("sw1-sw2", "sw1-sw4")  # with these, the shortest ways lead nobody to ctl-1


def press(page: Page, role: Literal["button", "link"], name: str) -> None:
    """Press something with nothing but the keyboard."""
    press_until_focused(page, page.get_by_role(role, name=name, exact=True), limit=100)
    page.keyboard.press("Enter")


def is_mended(page, lab):
    """A reload can swallow a key press, and a late update can turn the button into one that cuts the link again."""
    broken = [link["name"] for link in lab.status()["links"] if link["fault"]]
    for name in broken:
        with suppress(PlaywrightError):
            page.get_by_role("button", name=f"Restore {name}", exact=True).press("Enter", timeout=1000)
    return not broken and "cannot reach" not in page.locator("#state .verdict").text_content()


def cut_repair_undo(page: Page, lab) -> None:
    """Cut both links, read who suffers, lead packets around, take that back, and mend the links."""
    verdict = page.locator("#state .verdict")
    page.get_by_role("tab", name="Lab").click()
    page.get_by_role("button", name=f"Cut {CUTS[0]}", exact=True).click()
    press(page, "button", f"Cut {CUTS[1]}")
    page.get_by_role("tab", name="Network").click()
    expect(verdict).to_have_attribute("data-state", "down")
    expect(verdict).to_contain_text(re.compile("ctl-1.* cannot reach the leader"))
    expect(page.locator('.wire[data-state="broken"]')).to_have_count(2)
    assert_fits_and_reads(page, "two links are cut")

    press(page, "link", "Protect control")
    press(page, "button", "Apply")
    expect(page.locator("#protection")).to_contain_text("installed on 6 of 6 switches")
    expect(page.locator("#fallback")).to_contain_text("ready on 6 of 6 switches")
    expect(page.locator("#fallback")).to_contain_text(", ".join(CUTS))
    with page.expect_download() as download:
        page.get_by_role("button", name="FRR").click()
    assert download.value.suggested_filename == "control-frr.zip"
    # That leadership changed several times meanwhile is told for a minute longer.
    expect(verdict).not_to_contain_text("cannot reach")
    expect(page.locator('.wire[data-state="broken"]')).to_have_count(2)

    press(page, "button", "Remove protection")
    expect(verdict).to_contain_text("cannot reach")
    page.get_by_role("tab", name="Lab").click()
    wait_until(partial(is_mended, page, lab), "both links are restored", every_s=1)


@pytest.mark.skipif(chromium_path() is None, reason=MISSING)
@pytest.mark.long
def test_two_links_are_cut_in_thought_then_for_real_repaired_and_undone() -> None:
    with (
        chromium() as browser,
        whole_portal("--topology", "control") as portal,
        watched_page(browser, portal.url, **look("dark", 390)) as watched,
    ):
        lab, page = portal.lab(), watched.page
        watched.log_in("admin", portal.password, then="/cluster/")
        verdict, outlook = page.locator("#state .verdict"), page.locator("#outlook")
        expect(verdict).to_have_attribute("data-state", "up")
        expect(page.locator(".wire")).to_have_count(9)
        page.get_by_role("tab", name="Network").click()

        for link in CUTS:  # nothing but the keyboard
            wire = page.locator(f'[data-names="wire-{link}"]')
            press_until_focused(page, wire)
            page.keyboard.press("Enter")
            expect(wire).to_have_attribute("data-state", "supposed")
            expect(wire).to_be_focused()
        today, protected = outlook.locator(".outlook").all()
        expect(today).to_contain_text("requests fail")
        expect(today).to_contain_text("ctl-1")
        expect(protected).to_contain_text("available")
        assert_all_looks(page, "what if")
        assert not any(link["fault"] for link in lab.status()["links"])
        page.get_by_role("link", name="Reset simulation").click()
        expect(page.locator('.wire[data-state="up"]')).to_have_count(9)

        cut_repair_undo(page, lab)
        page.get_by_role("tab", name="History").click()
        page.locator("#history summary").click()
        for words in (
            "Link sw1-sw2 down",
            "protection applied by admin",
            "protection removed by admin",
            "Leader ctl-",
        ):
            expect(page.locator("#spans-list")).to_contain_text(words)
