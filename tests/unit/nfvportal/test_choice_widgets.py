"""The widgets for thousands of choices."""

from django import forms
from django.test.html import parse_html

from nfvportal.portal.web.pages.widgets import CheckBoxes, LongSelect

CHOICES = [("", "–"), ('a"<b>', "<i>A & B"), ("c", "C")]


def test_a_long_select_has_the_elements_of_django_s():
    ours, theirs = (
        kind({"data-x": "<"}, CHOICES).render("site", 'a"<b>', {"id": "id_site", "disabled": True})
        for kind in (LongSelect, forms.Select)
    )
    assert parse_html(ours) == parse_html(theirs)


def test_check_boxes_keep_their_values_as_text_and_show_what_is_chosen():
    shown = CheckBoxes(choices=CHOICES[1:]).render("sites", ["c"], {"id": "id_sites", "disabled": True})
    assert parse_html(shown) == parse_html(
        """<div id="id_sites" class="choices">
        <div><label><input type="checkbox" name="sites" id="id_sites_0" value="a&quot;&lt;b&gt;" disabled>
            &lt;i&gt;A &amp; B</label></div>
        <div><label><input type="checkbox" name="sites" id="id_sites_1" value="c" disabled checked> C</label></div>
        </div>"""
    )
