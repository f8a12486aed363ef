"""Who is told of alarms: entered by an administrator, who sees at once whether a test arrives."""

import pytest
from playwright.sync_api import Page, expect

from tests.bed.pages import WatchedPage
from tests.support.receivers import Mailbox
from tests.support.receivers import mailbox as mailbox

pytestmark = pytest.mark.long


def test_a_recipient_is_added_and_hears_a_test(
    admin_page: Page, watched: WatchedPage, mailbox: Mailbox
) -> None:
    watched.open("/alarms/")
    expect(admin_page.get_by_text("No notification recipient is active.")).to_be_visible()
    admin_page.get_by_role("link", name="Add a recipient").click()
    admin_page.get_by_label("Name", exact=True).fill("On call")
    admin_page.get_by_label("Address", exact=True).fill(mailbox.address)
    admin_page.get_by_label("Send a test").check()
    admin_page.get_by_role("button", name="Save").click()
    expect(
        admin_page.get_by_text("The test notification was delivered to mailto://127.0.0.1")
    ).to_be_visible()
    assert mailbox.mails[0]["To"] == "noc@example.org"
    admin_page.get_by_role("link", name="On call").first.click()
    expect(admin_page.get_by_label("Address", exact=True)).to_have_value("")
    watched.open("/alarms/")
    expect(admin_page.get_by_role("link", name="Recipients")).to_be_visible()
