"""The LAN tabs of a site's page."""

from playwright.sync_api import Page, expect

from tests.support.whole_portal import WholePortal

RESTORE = """
from apps.wan.models.lan import LanNetwork
from apps.wan.services.lan import lan_delete
for row in LanNetwork.objects.all():
    lan_delete(row=row, actor="test")
"""
GATEWAY_SITE = """
from apps.wan.models import SitePair
print(SitePair.objects.first().gateway_a.site.get_absolute_url())
"""


def test_a_network_is_added_and_an_error_names_its_field(admin_page: Page, portal: WholePortal) -> None:
    page = admin_page
    page.goto(portal.url.rstrip("/") + portal.manage("shell", "--command", GATEWAY_SITE).split()[-1])
    try:
        page.get_by_role("tab", name="Networks").click()
        # Other tests add gateways to this site, and each has its own panels.
        page.locator("a[href$='/gw-a/networks/add/']").click()
        page.get_by_label("Name").fill("guests")
        page.get_by_label("Interface").fill("lan9")
        page.get_by_label("Gateway address", exact=True).fill("10.77.20.1")
        page.get_by_label("Zone").select_option("internet_only")
        page.get_by_role("button", name="Save").click()
        expect(page.locator(".field-error")).to_contain_text("prefix length")
        page.get_by_label("Gateway address", exact=True).fill("10.77.20.1/24")
        page.get_by_role("button", name="Save").click()
        expect(page.get_by_role("row", name="guests")).to_contain_text("Internet only")
        page.get_by_role("tab", name="DHCP and DNS").click()
        expect(page.get_by_text("No leases.").first).to_be_visible()
    finally:
        portal.manage("shell", "--command", RESTORE)
