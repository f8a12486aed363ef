"""A rule from the editor to its undo, with real workers."""

import re

import pytest
from playwright.sync_api import expect

from tests.bed.pages import USER_PASSWORD, watched_page
from tests.system.pages.looks import assert_all_looks

PUBLISH = """
from tests.support.automation import publish
publish("<b>hub</b>", "inventory.agent_refused", reason="bad token")
"""


def test_write_dry_run_enable_and_undo_a_rule(admin_page, watched, portal):
    page = admin_page
    page.emulate_media(reduced_motion="reduce")
    portal.manage("shell", "--command", PUBLISH)
    watched.open("/automation/")
    page.get_by_role("link", name="Add rule").click()
    page.wait_for_url("**/add/")
    page.get_by_label("Name", exact=True).fill("freeze")
    page.get_by_label("Event", exact=True).select_option("inventory.agent_refused")
    page.get_by_role("button", name="Add condition").click()
    page.get_by_label("Condition 1 operator").select_option("one_of")
    page.get_by_label("Condition 1 value").fill("expired, bad token")
    page.get_by_label("Action", exact=True).select_option("chains.hold_changes")
    expect(page.locator("#argument-reason")).to_have_value("{reason}")

    watched.expected.append("400")
    page.locator("#argument-reason").fill("{link}")
    page.get_by_role("button", name="Save").click()
    expect(page.locator('[data-path="arguments.reason"]')).to_contain_text("the event has no field link")
    page.locator("#argument-reason").fill("{subject} was rejected")
    page.get_by_role("button", name="Start dry run").click()
    expect(page.locator("#dry-run-result")).to_contain_text("reason <b>hub</b> was rejected")
    assert_all_looks(page, "the rule editor")
    page.get_by_role("button", name="Save").click()
    page.wait_for_url("**/automation/")

    page.get_by_role("button", name="Enable freeze").click()
    expect(page.get_by_role("button", name="Disable freeze")).to_be_visible()
    portal.manage("shell", "--command", PUBLISH)
    page.get_by_role("button", name="Undo chains.hold_changes").click()
    expect(page.locator("#history")).to_contain_text("undone")
    assert portal.ask("SELECT count(*) FROM chains_changehold") == [(0,)]
    assert_all_looks(page, "the rules")

    page.locator("#rules").get_by_role("link", name="freeze").click()
    expect(page.get_by_label("Condition 1 value")).to_have_value("expired, bad token")
    page.once("dialog", lambda dialog: dialog.accept())
    page.get_by_role("button", name="Delete").click()
    expect(page.locator("#history")).to_contain_text("freeze (deleted)")
    page.get_by_role("link", name="Action log").click()
    expect(page.locator("#runs")).to_contain_text("rule freeze")


@pytest.mark.long
def test_a_rule_uses_a_nested_value(admin_page, watched, portal):
    page = admin_page
    emit = (
        'publish("c", "chains.nf_event", instance="dns", name="n", details={"domain": "<b>ads", "port": 53})'
    )
    portal.manage("shell", "--command", f"from tests.support.automation import publish; {emit}")
    watched.open("/automation/")
    page.get_by_role("link", name="Add rule").click()
    page.wait_for_url("**/add/")
    page.get_by_label("Name", exact=True).fill("nested")
    expect(page.get_by_label("Group by nested fields")).to_be_hidden()
    page.get_by_label("Event", exact=True).select_option("chains.nf_event")
    page.get_by_role("button", name="Add condition").click()
    page.get_by_label("Condition 1 field").select_option("details.")
    page.get_by_label("Condition 1 key").fill("port")
    page.get_by_label("Condition 1 operator").select_option("one_of")
    page.get_by_label("Condition 1 value").fill("53, 853")
    page.get_by_label("Group by nested fields").fill("details.domain")
    page.get_by_label("Action", exact=True).select_option("chains.hold_changes")
    page.locator("#argument-reason").fill("{details.domain}")
    page.get_by_role("button", name="Start dry run").click()
    expect(page.locator("#dry-run-result")).to_contain_text("reason <b>ads")
    expect(page.locator("#dry-run-result")).to_contain_text("domain=<b>ads")
    page.get_by_role("button", name="Save").click()
    page.locator("#rules").get_by_role("link", name="nested").click()
    expect(page.get_by_label("Condition 1 key")).to_have_value("port")
    expect(page.get_by_label("Group by nested fields")).to_have_value("details.domain")


@pytest.mark.long
def test_a_viewer_tries_a_rule_without_saving_it(browser, portal):
    with watched_page(browser, portal.url) as watched:
        watched.log_in("vera", USER_PASSWORD, then="/automation/")
        page = watched.page
        page.get_by_role("link", name="Try a rule").click()
        page.get_by_label("Event", exact=True).select_option("inventory.device_offline")
        page.get_by_label("Action", exact=True).select_option("chains.hold_changes")
        page.get_by_role("button", name="Start dry run").click()
        expect(page.locator("#dry-run-result")).to_contain_text(re.compile("Matching events|no events"))
        expect(page.get_by_role("button", name="Save")).to_have_count(0)
