"""The banner follows a build's lock file and goes away with it."""

from playwright.sync_api import expect

from nfvportal.datapath.plane.jit import progress
from tests.system.pages.looks import assert_all_looks


def test_the_banner_follows_a_build_and_disappears(admin_page, watched):
    banner = admin_page.locator("#kernel-builds")
    row = banner.locator("li", has_text="MPTCP")
    # The portal shares this checkout's kernel cache. The set is already compiled, so nothing waits for its lock.
    with progress.locked("apps.mptcp.engine.warming") as build:
        watched.open("/jobs/")
        expect(row).to_contain_text("starting")
        build.expect(["one", "two", "three"])
        build.finish("two")
        expect(row).to_contain_text("1 of 3")
        assert_all_looks(admin_page, "/jobs/ while kernels compile")
    expect(banner).to_have_count(0)
    assert "kernel-builds" not in admin_page.request.get("/jobs/").text()
