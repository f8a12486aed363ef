"""The pages of devices: found by filter, read role by role, fresh without a reload."""

from playwright.sync_api import Page, expect

from tests.bed.pages import WatchedPage

ENTER = """async ([name, site]) => {
  const { call } = await import("/static/js/rest.js");
  await call("POST", "/api/v1/inventory/devices/", { name, site, kind: "gateway", roles: ["wan.gateway"] });
}"""


def test_alarms_of_what_a_device_takes_part_in_are_its_own(module_page: Page) -> None:
    about = """async (page) => {
      const { isAbout } = await import("/static/js/alarms.js");
      return isAbout({ key: "site_pair:7/3", page }, "device:1 /wan/pairs/b1-hq/");
    }"""
    assert module_page.evaluate(about, "/wan/pairs/b1-hq/")
    assert not module_page.evaluate(about, "/wan/pairs/b2-hq/")


def test_a_device_that_somebody_enters_appears_at_once(admin_page: Page, watched: WatchedPage) -> None:
    watched.open("/devices/?find=new-gw")
    expect(admin_page.locator("#live-status .state")).to_have_text("live")
    expect(admin_page.locator("#devices tr")).to_have_count(0)
    admin_page.evaluate(ENTER, ["new-gw", "branch"])
    expect(admin_page.locator("#devices tr")).to_contain_text("never connected")
    admin_page.get_by_role("link", name="new-gw").click()
    admin_page.get_by_role("region", name="Enrol this device").get_by_role(
        "button", name="Generate enrolment command"
    ).click()
    expect(admin_page.locator("#join-line")).to_contain_text("/join/")
