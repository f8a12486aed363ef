"""Rule sets and signature overrides, from their pages."""

import pytest
from playwright.sync_api import Page, expect

from tests.bed.portal import WholePortal
from tests.system.pages.chain_editor import save_new

pytestmark = pytest.mark.long

RULES = b"alert ip any any -> any any (sid:1;)\nalert ip any any -> any any (lua:a.lua; sid:2;)\n"
ALERT = """
from django.utils import timezone
from nfvportal.portal.events.models import Event
data = {"nf": "suricata-ips", "signature": "<b>Dropbox</b>", "rule_id": "2012647", "severity": "low"}
Event.objects.create(type="chains.nf_alert", at=timezone.now(), subject="inspected", data=data)
"""
RESTORE = """
from apps.chains.models import RuleSet
from apps.chains.services.chains import chain_delete
chain_delete(name="inspected", actor=None)
RuleSet.objects.all().delete()
"""


def test_rules_are_uploaded_used_and_overridden(admin_page: Page, portal: WholePortal) -> None:
    page, base = admin_page, portal.url.rstrip("/")
    page.goto(f"{base}/chains/suricata/rule-sets/")
    page.get_by_role("link", name="Add a rule set").click()
    page.get_by_label("Name").fill("public")
    page.get_by_role("button", name="Save").click()
    page.get_by_label("Rules for public").set_input_files(
        {"name": "a.rules", "mimeType": "", "buffer": RULES}
    )
    page.get_by_role("button", name="Upload and roll out").click()
    expect(page.locator("main")).to_contain_text("succeeded")

    page.goto(f"{base}/chains/new/")
    page.locator('.palette-item[data-type="suricata_ips"]').get_by_role("button").click()
    expect(page.get_by_label("New drop rules stop open flows")).to_be_checked()
    page.get_by_role("textbox", name="Name", exact=True).fill("inspected")
    page.get_by_role("group", name="Rule sets").get_by_label("public").check()
    save_new(page, "inspected")
    try:
        portal.manage("shell", "--command", ALERT)
        page.reload()
        page.get_by_role("tab", name="Alerts").click()
        page.get_by_role("link", name="Override").click()
        page.get_by_label("Action").select_option("disabled")
        page.get_by_role("button", name="Save").click()
        expect(page.get_by_role("row", name="2012647")).to_contain_text("<b>Dropbox</b>")
        expect(page.get_by_role("row", name="current")).to_contain_text("the keyword lua is not allowed")
    finally:
        portal.manage("shell", "--command", RESTORE)
