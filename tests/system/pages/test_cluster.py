"""The pages of clusters: a real etcd loses a member."""

import re

import pytest
from playwright.sync_api import Page, expect

from tests.bed.pages import WatchedPage
from tests.support.etcd import etcd_run
from tests.system.pages.looks import assert_all_looks

pytestmark = pytest.mark.long

ENTER = """async (endpoint) => {
  const { call } = await import("/static/js/rest.js");
  const row = await call("POST", "/api/v1/cluster/clusters/", { name: "control", endpoints: [endpoint] });
  return row.id;
}"""
DELETE = """async (id) => {
  const { call } = await import("/static/js/rest.js");
  await call("DELETE", `/api/v1/cluster/clusters/${id}/`, undefined, { headers: { "If-Match": "*" } });
}"""


def test_a_cluster_that_loses_a_member_says_so(admin_page: Page, watched: WatchedPage) -> None:
    admin_page.emulate_media(reduced_motion="reduce")  # a colour that is still changing is neither theme's
    watched.open("/cluster/")
    expect(admin_page.locator("#live-status .state")).to_have_text("live")
    expect(admin_page.get_by_role("link", name="Add a cluster")).to_be_visible()
    with etcd_run("a", "b", "c") as members:
        cluster = admin_page.evaluate(ENTER, members[0].url)
        expect(admin_page.locator("#state")).to_contain_text(re.compile("Leader . since"))
        expect(admin_page.locator("#ring [data-leader]")).to_have_count(1)
        members[0].kill()
        expect(admin_page.locator("#ring")).to_contain_text("unreachable")
        expect(admin_page.get_by_role("row", name="a http")).to_contain_text("Connection refused")
        assert_all_looks(admin_page, "/cluster/")
    admin_page.evaluate(DELETE, cluster)
    expect(admin_page.get_by_role("heading", name="No clusters yet")).to_be_visible()
