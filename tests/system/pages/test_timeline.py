"""A host's page, the range control and the charts of a timeline."""

from urllib.parse import parse_qs, urlsplit

import pytest
from playwright.sync_api import expect

from tests.system.pages.looks import assert_all_looks

YESTERDAY = """
    INSERT INTO wan_linkminute SELECT id, date_trunc('minute', now()) - n * interval '1 minute', 9, 9,
           0.06 * (n < 1445)::int, 1, 1, 240
    FROM wan_wanlink, generate_series(1440, 1460) n ON CONFLICT DO NOTHING;
    INSERT INTO wan_lanhost (gateway_id, key, mac, name, addresses, seen_at)
    SELECT id, '10.1.1.9', '', '<b>till', '{10.1.1.9}', now() FROM inventory_device WHERE name = 'gw-a';
    COMMIT; SELECT 1"""


def length_s(page):
    query = parse_qs(urlsplit(page.url).query)
    assert query["address"] == ["10.1.1.9"]
    return int(query["until"][0]) - int(query["since"][0])


@pytest.mark.long
def test_yesterday_and_a_drag_select_a_range_that_the_address_keeps(admin_page, watched, portal):
    portal.ask(YESTERDAY)
    admin_page.emulate_media(reduced_motion="reduce")
    for path in ("/wan/gateways/gw-a/tools/", "/wan/lan-hosts/"):
        watched.open(path)
        assert_all_looks(admin_page, path)
    admin_page.get_by_role("link", name="<b>till").click()
    assert_all_looks(admin_page, "the host")
    admin_page.get_by_role("button", name="Yesterday").click()
    expect(admin_page.locator('[data-finding="wan.loss"]').first).to_contain_text("lost 6.0 %")
    day_s, url = length_s(admin_page), admin_page.url
    assert day_s == pytest.approx(86_400, abs=3600)
    area = admin_page.locator(".track-chart .nsewdrag").first
    area.hover()
    box = area.bounding_box()
    admin_page.mouse.down()
    admin_page.mouse.move(box["x"] + 0.75 * box["width"], box["y"] + box["height"] / 2, steps=5)
    admin_page.mouse.up()
    expect(admin_page).not_to_have_url(url)
    assert length_s(admin_page) == pytest.approx(day_s / 4, rel=0.1)
    admin_page.go_back()
    assert_all_looks(admin_page, "the timeline")
