"""Internet access on a branch's tab WAN."""

import pytest
from playwright.sync_api import Page, expect

from tests.bed.portal import WholePortal

pytestmark = pytest.mark.long

SETUP = """
import time
from apps.wan.uplinks.portal.models import Uplink
from nfvportal.portal.inventory.models import Interface, Device
gateway = Device.objects.get(name="gw-a")
for number, (name, state) in enumerate({"line1": "down", "line2": "up"}.items(), 10_000):
    report = {"state": state, "is_active": state == "up", "has_route": True, "since_s": time.time(), "at_s": 2**31}
    port = Interface.objects.create(device=gateway, name=name)
    Uplink.objects.create(gateway=gateway, interface=port, number=number, capacity_bps=10**7, report=report)
"""
RESTORE = """
from apps.wan.internet.portal.models import WanSettings
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.inventory.desired_states import roles_mark
from nfvportal.portal.inventory.models import Interface
WanSettings.objects.update(internet_access="unmanaged", internet_classes=[], internet_targets=[])
Interface.objects.filter(name__startswith="line").delete()
Alarm.objects.filter(kind="wan.uplink_down").delete()
roles_mark("wan.gateway")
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
        expect(page.locator("#internet-settings")).to_contain_text("backup=off")
        expect(page.locator("#uplink-rows tr", has_text="line1")).to_contain_text(
            "No reply from 192.0.2.6, 192.0.2.7"
        )
        expect(page.locator("#uplink-rows tr", has_text="line2")).to_contain_text("Active")
    finally:
        portal.manage("shell", "--command", RESTORE)
