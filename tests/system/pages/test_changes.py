"""An administrator who is no superuser changes a branch. No task leaves the portal's own pages."""

import re

import pytest
from playwright.sync_api import expect

from tests.bed.pages import USER_PASSWORD
from tests.system.pages.looks import assert_all_looks

SETUP = f"""
from django.contrib.auth.models import Group, User
from apps.wan.pairs.portal.branches import Uplink, branch_add, site_add
User.objects.create_user("ada", password={USER_PASSWORD!r}).groups.add(Group.objects.get(name="admin"))
hub, _ = site_add(name="paris", actor=None)
uplinks = [Uplink(hub.interfaces.create(name="wan1", addresses=["203.0.113.2/30"]), 10**7, over="wan1")]
for at, name in enumerate(("nice", "lyon")):
    lan = dict(name="lan", interface="lan0", address=f"10.7{{at}}.1.1/24")
    pair, _ = branch_add(
        name=name, headquarters=hub, networks=[], remote_networks=[], uplinks=uplinks, lan=lan, actor=None
    )
pair.gateway_a.interfaces.create(name="enp1s0")
print(pair.gateway_a.site.get_absolute_url())
"""
RESTORE = """
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.inventory.site_removal import site_remove
for site in Site.objects.filter(name__in=["lyon", "nice", "paris"]):
    site_remove(site=site, actor=None, check=bool)
"""


@pytest.fixture(scope="module")
def site(portal):
    yield portal.manage("shell", "--command", SETUP).split()[-1]
    portal.manage("shell", "--command", RESTORE)


@pytest.fixture
def page(watched, site):
    watched.page.emulate_media(reduced_motion="reduce")
    watched.log_in("ada", USER_PASSWORD, then=site)
    return watched.page


def click(page, *names):
    """Follow tabs, buttons and links."""
    for name in names:
        main = page.locator("main")
        tab, button, link = (
            main.get_by_role(role, name=name, exact=True) for role in ("tab", "button", "link")
        )
        page.wait_for_load_state()
        tab.or_(button).or_(link).first.click()
    page.wait_for_load_state()


def add_rule(page, service):
    row = page.locator("[data-row]").nth(page.locator("[data-row]").count() - 1)
    row.get_by_label("Action").select_option("deny")
    for label, text in (("Source", "any"), ("Destination", "internet"), ("Services", service)):
        row.get_by_label(label).fill(text)
    return row


@pytest.mark.long
def test_rules_survive_an_expired_session_and_another_users_edit(page):
    click(page, "Security", "Add rules")
    other = page.context.new_page()
    other.goto(page.url)
    add_rule(page, "tcp:23")
    add_rule(page, "tcp:99").get_by_label("Remove row").click()
    add_rule(page, "tcp:80,443").get_by_label("Move up").click()
    page.context.clear_cookies(name=re.compile("session"))
    click(page, "Save")
    page.get_by_label("Username").fill("ada")
    page.get_by_label("Password").fill(USER_PASSWORD)
    click(page, "Log in", "Save")
    expect(page.locator("#preview")).to_contain_text("Unknown: The agent of lyon-gw is offline")
    assert_all_looks(page, "a preview")
    click(page, "Confirm")
    add_rule(other, "tcp:25")
    click(other, "Save")
    expect(other.locator(".field-error")).to_contain_text("their changes and yours")
    click(other, "Save", "Confirm")
    expect(other.get_by_role("link", name="View or revert this change")).to_be_in_viewport()
    expect(other.locator("[id^=zone-policy] [data-label=Services]")).to_have_text(
        ["tcp:80 tcp:443", "tcp:23", "tcp:25"]
    )


@pytest.mark.long
def test_a_site_pair_is_edited_twice_and_the_list_shows_what_changed(page, site):
    page.goto(f"{site}wan/?focus=lyon#settings")
    page.wait_for_url("**/wan/?focus=lyon#settings")
    click(page, "Edit site pair")
    other = page.context.new_page()
    other.goto(page.url)
    other.get_by_label("Maximum hold-down (s)").fill("47")
    click(other, "Save")
    row = page.get_by_role("group", name="Link thresholds").locator("[data-row]").first
    row.get_by_label("Class").select_option("voice")
    row.get_by_label("Measure").select_option(label="RTT (ms)")
    row.get_by_label("At most").fill("150")
    assert_all_looks(page, "a site pair")
    click(page, "Save")
    expect(page.locator("#settings")).to_contain_text(re.compile(r"Hold-down.* to 47 s", re.DOTALL))
    click(page, "History", "All changes of this site")
    expect(page.locator("tbody tr").first.locator("ins, del")).to_have_text(["voice=150ms"])
    assert_all_looks(page, "the changes")
    page.get_by_label("To", exact=True).fill("2020-01-01T00:00")
    click(page, "Filter")
    expect(page.locator("tbody")).to_have_text("No changes.")


@pytest.mark.long
def test_a_network_is_deleted_after_a_confirmation_and_restored(page, site):
    click(page, "LAN", "Add network")
    for label, text in (("Name", "guests"), ("Interface", "lan9"), ("Gateway address", "10.71.20.1")):
        page.get_by_label(label, exact=True).fill(text)
    click(page, "Save")
    expect(page.locator(".field-error")).to_contain_text("prefix length")
    page.get_by_label("Gateway address", exact=True).fill("10.71.20.1 255.255.255.0")
    click(page, "Save", "Confirm", "guests", "Delete")
    expect(page.locator("main")).to_contain_text("10.71.20.0/24 lose their gateway")
    click(page, "Delete")
    expect(page.locator("#networks")).not_to_contain_text("guests")
    click(page, "View or revert this change", "Revert", "Revert")
    page.goto(f"{site}lan/")
    expect(page.locator("#networks")).to_contain_text("10.71.20.1/24")


@pytest.mark.long
def test_an_uplink_is_added_and_the_gateway_replaced(page, site):
    click(page, "WAN", "Add uplink")
    page.get_by_label("Port", exact=True).fill("wan2")
    page.get_by_label("Bandwidth (Mbit/s)", exact=True).fill("100")
    click(page, "Add uplink")
    expect(page.locator("#uplinks").get_by_role("row", name="wan2")).to_contain_text("100 Mbit/s")
    click(page, "Devices", "Replace")
    page.get_by_label("New port for wan1").fill("enp1s0")
    page.get_by_label("New port for lan0").fill("enp3s0")
    page.context.grant_permissions(["clipboard-read", "clipboard-write"])
    click(page, "Replace", "Confirm", "Copy")
    expect(page.get_by_role("button", name="Copied")).to_be_visible()
    assert "/join/" in page.evaluate("navigator.clipboard.readText()")
    page.goto(f"{site}wan/")
    expect(page.locator("#uplinks")).to_contain_text("enp1s0")
    click(page, "LAN")
    expect(page.locator("#networks")).to_contain_text("enp3s0")


@pytest.mark.long
def test_many_sites_are_changed_at_once(page):
    page.goto("/sites/")
    click(page, "Change many sites")
    page.get_by_label("Settings").select_option(label="LAN settings: DNS")
    for name in ("lyon", "nice"):
        page.get_by_label(name).check()
    click(page, "Continue")
    page.get_by_label("Name servers: value").fill("10.20.0.53")
    page.get_by_label("Watch each stage").fill("0")
    click(page, "Preview")
    assert_all_looks(page, "many sites")
    click(page, "Apply in stages")
    expect(page.locator("#status")).to_contain_text("succeeded", timeout=180_000)
    expect(page.locator("ins", has_text="10.20.0.53")).to_have_count(2)
