"""Internet access on a branch's tab WAN."""

import pytest
from playwright.sync_api import Page, expect

from tests.bed.portal import WholePortal

pytestmark = pytest.mark.long

SETUP = """
import time
from apps.wan.pairs.portal.models import WanLink
from nfvportal.portal.inventory.models import Link
for port, (name, state) in enumerate({"fiber": "down", "dsl": "up", "lte": "unverified"}.items(), 40100):
    Link.objects.filter(name=name).update(tunnel_port=port)
    report = {"state": state, "is_active": state == "up", "has_route": True, "since_s": time.time()}
    WanLink.objects.filter(link__name=name).update(provider_report=report)
"""
RESTORE = """
from apps.wan.pairs.portal.models import SitePair
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.inventory.models import Link
SitePair.objects.update(internet_access="unmanaged", internet_classes=[], internet_targets=[])
Link.objects.filter(name__in=["fiber", "dsl", "lte"]).update(tunnel_port=None)
Alarm.objects.filter(kind="wan.provider_down").delete()
"""


def test_policy_is_saved_and_providers_appear(admin_page: Page, portal: WholePortal) -> None:
    page = admin_page
    portal.manage("shell", "--command", SETUP)
    try:
        page.goto("/wan/pairs/branch-hq/")
        page.goto(f"{page.url.partition('?')[0]}wan/")
        expect(page.locator("#internet-notes")).to_contain_text("Unmanaged")
        page.get_by_role("link", name="Edit Internet access").click()
        page.get_by_label("Internet access", exact=True).select_option("local")
        page.get_by_label("Class", exact=True).first.select_option("backup")
        page.get_by_label("Access", exact=True).first.select_option("off")
        page.get_by_label("Health check targets").fill("192.0.2.6, 192.0.2.7")
        page.get_by_role("button", name="Save").click()
        page.get_by_role("button", name="Confirm").click()
        expect(page.locator("#internet-notes")).to_contain_text("Backup traffic: off.")
        expect(page.locator("#providers tr", has_text="fiber")).to_contain_text(
            "No reply from 192.0.2.6, 192.0.2.7"
        )
        expect(page.locator("#providers tr", has_text="dsl")).to_contain_text("Active")
    finally:
        portal.manage("shell", "--command", RESTORE)
