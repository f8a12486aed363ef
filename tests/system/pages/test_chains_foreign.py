"""The drawing board with foreign network functions: a rule set is typed as text, and refused beside its field."""

import re

import pytest
from playwright.sync_api import Page, expect

from tests.bed.pages import WatchedPage
from tests.system.pages.chain_editor import call, chain_delete, save_new

NAME = "kernel-firewall"


@pytest.fixture
def board(admin_page: Page, watched: WatchedPage) -> Page:
    """An empty drawing board with its palette."""
    watched.open("/chains/new/")
    expect(admin_page.locator('.palette-item[data-type="nftables"]')).to_be_visible()
    return admin_page


def test_a_rule_set_is_text_with_errors_beside_it(board: Page) -> None:
    board.locator('.palette-item[data-type="nftables"]').get_by_role("button").click()
    rules, json = board.get_by_label("Rule set (nft)"), board.get_by_label("Parameters (JSON)")
    expect(rules).to_be_visible()
    expect(json).to_be_hidden()
    expect(board.get_by_role("checkbox", name="Both directions")).to_be_checked()
    expect(board.locator("#nf-warning")).to_contain_text("needs parameters")
    rules.fill("table inet filter {\n}\n")
    board.get_by_role("textbox", name="Name", exact=True).fill(NAME)
    board.get_by_label("Rate, packets/s").fill("300")
    error = board.locator('[data-field="nfs[0].params.ruleset"] .field-error')
    expect(error).to_contain_text("must have a table of the family bridge")
    rules.clear()
    board.get_by_role("button", name="Insert example").click()
    expect(rules).to_have_value(re.compile("^table bridge filter {"))
    expect(error).to_be_empty()
    save_new(board, NAME)
    stored = call(board, "GET", f"chains/{NAME}/")
    assert stored["nfs"][0]["params"]["ruleset"].count("\n") >= 5
    assert stored["nfs"][0]["params"]["both_directions"] is True
    chain_delete(board, NAME)


@pytest.mark.long
def test_the_field_follows_the_type(board: Page) -> None:
    board.locator('.palette-item[data-type="ngrep"]').get_by_role("button").click()
    expect(board.locator('[data-field="nfs[0].params.pattern"] input')).to_be_visible()
    expect(board.get_by_label("Rule set (nft)")).to_be_hidden()
    board.get_by_label("Type", exact=True).select_option("nftables")
    expect(board.get_by_label("Rule set (nft)")).to_be_visible()
    expect(board.get_by_label("Parameters (JSON)")).to_be_hidden()


@pytest.mark.long
def test_suricata_has_a_form_from_its_schema(board: Page) -> None:
    rules = 'drop tcp any any -> any any (content:"<b>"; sid:1;)\n# a comment\n'
    board.locator('.palette-item[data-type="suricata_ips"]').get_by_role("button").click()
    expect(board.get_by_label("Parameters (JSON)")).to_be_hidden()
    board.get_by_role("textbox", name="Name", exact=True).fill("inspected")
    board.get_by_label("Rules", exact=True).fill(rules)
    board.get_by_label("Home networks").fill("10.0.0.1/8")
    expect(board.locator('[data-field="nfs[0].params.home_net"] .field-error')).to_contain_text("host bits")
    board.get_by_label("Home networks").fill("10.0.0.0/8, fc00::/7")
    save_new(board, "inspected")
    stored = call(board, "GET", "chains/inspected/")["nfs"][0]["params"]
    defaults = {"applies_to_open_flows": True, "drop_severity": "high"}
    assert stored == {"rules": rules, "home_net": ["10.0.0.0/8", "fc00::/7"], **defaults}
    chain_delete(board, "inspected")
