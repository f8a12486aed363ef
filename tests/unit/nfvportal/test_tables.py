"""The shared table."""

from datetime import UTC, datetime

from django.template import Context, Template
from django.utils.html import format_html

from nfvportal.plugins import Cell
from nfvportal.portal.web.pages.listing import Column, listing_of
from nfvportal.portal.web.pages.tables import Badge, Button, Table, cell_html

MARKUP = '"><b>'
COLUMNS = Column("Name", "name", str), Column("Length", "length", len, is_number=True)


def shown(table):
    return Template("{{ table }}").render(Context({"table": table}))


def test_text_stays_text_in_every_kind_of_cell():
    parts = [
        MARKUP,
        Cell(MARKUP, MARKUP, "up", MARKUP),
        Badge(MARKUP),
        Button(MARKUP, "POST", MARKUP, {MARKUP: MARKUP}, MARKUP),
    ]
    assert "<b>" not in cell_html(parts)
    assert "<b>" not in shown(Table(MARKUP, MARKUP, [Column(MARKUP, cell=str)] * 2, [MARKUP], key=str))
    assert cell_html(format_html("<b>{}</b>", "<")) == "<b>&lt;</b>"


def test_nothing_is_a_dash_but_zero_is_a_number():
    assert [cell_html(each) for each in (None, "", [], [None, ""], 0)] == ["–", "–", "–", "–", "0"]
    assert (
        cell_html(datetime(1970, 1, 2, tzinfo=UTC))
        == '<time data-at-s="86400">1970-01-02 00:00:00 UTC</time>'
    )


def test_a_listing_is_sorted_filtered_and_paged(rf):
    def page(query):
        listing = listing_of(rf.get(query), ["bb", "a", "ccc"], COLUMNS, find_in=[str], page_size=2)
        return shown(Table("words", "Words", COLUMNS, listing, "No words."))

    html = page("/?sort=-length")
    assert html.index(">ccc<") < html.index(">bb<")
    assert "1–2 of 3" in html
    assert "Nothing matches the filter." in page("/?find=x")
    assert "No words." in shown(Table("words", "Words", COLUMNS, [], "No words."))
