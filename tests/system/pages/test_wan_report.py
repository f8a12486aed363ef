"""The monthly report: the filter as the user types, and the chart of one link."""

import pytest
from playwright.sync_api import expect

from tests.system.pages.looks import assert_all_looks

pytestmark = pytest.mark.long


def test_filter_links_and_open_the_chart_of_one(admin_page, watched):
    page = admin_page
    page.emulate_media(reduced_motion="reduce")
    watched.open("/wan/report/")
    page.get_by_label("Link, site or provider").fill("fiber")
    expect(page.locator("#links tr")).to_have_count(1)
    page.locator("#links a").click()
    expect(page.locator("#one-title")).to_contain_text("fiber in")
    expect(page.locator("#hours.js-plotly-plot")).to_be_visible()
    page.get_by_label("Link, site or provider").fill("dsl")
    expect(page.locator("#links")).to_contain_text("dsl")
    expect(page.locator("#one-title")).to_contain_text("fiber in")
    assert_all_looks(page, "/wan/report/")
