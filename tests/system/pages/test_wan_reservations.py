"""Reservations on a branch's tab Traffic."""

import pytest
from playwright.sync_api import Page, expect

from tests.bed.portal import WholePortal

pytestmark = pytest.mark.long

SETUP = """
from tests.support.interfaces import act
from tests.unit.wan.reservations import confirm_reservations
for name, bps in (("robots", 2_000_000), ("video", 25_000_000)):
    act("wan.reserve", name=name, pair="branch-hq", links=["fiber", "dsl"], matches=[{}], up_bps=bps, down_bps=bps)
confirm_reservations(31, link="dsl", granted_bps=2_000_000, rate_bps=1_500_000)
"""
RESTORE = "from apps.wan.reservations.portal.models import Reservation; Reservation.objects.all().delete()"


def test_a_degraded_reservation_appears_without_a_reload(admin_page: Page, portal: WholePortal) -> None:
    page = admin_page
    page.goto("/wan/pairs/branch-hq/")
    page.goto(f"{page.url.partition('?')[0]}traffic/")
    expect(page.locator("#reservations")).to_contain_text("No bandwidth is reserved")
    try:
        portal.manage("shell", "--command", SETUP)
        expect(page.locator("#reservations tr", has_text="video")).to_contain_text("degraded")
        expect(page.locator("#reservations tr", has_text="robots")).to_contain_text("dsl (backup)")
    finally:
        portal.manage("shell", "--command", RESTORE)
