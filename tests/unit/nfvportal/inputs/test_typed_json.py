"""JSON in request bodies and form fields."""

import io

import pytest
from django import forms

from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.web.pages.json_field import StrictJSONField
from nfvportal.portal.web.rest.parsers import BoundedJSONParser

DUPLICATE = '{"a": {"b": 1,\n"b": 2}}'


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_body_may_have_any_encoding_of_an_editor(encoding):
    assert BoundedJSONParser().parse(io.BytesIO('{"a": "Köln"}'.encode(encoding))) == {"a": "Köln"}


def test_a_body_in_a_code_page_needs_its_charset():
    body = '{"a": "Köln"}'.encode("cp1252")
    assert BoundedJSONParser().parse(io.BytesIO(body), None, {"encoding": "cp1252"}) == {"a": "Köln"}
    with pytest.raises(InvalidInputError, match="is not valid UTF-8"):
        BoundedJSONParser().parse(io.BytesIO(body))


def test_a_body_with_a_duplicate_key_is_rejected():
    with pytest.raises(InvalidInputError) as caught:
        BoundedJSONParser().parse(io.BytesIO(DUPLICATE.encode()))
    assert str(caught.value) == "body: line 2: a.b: is given twice, in lines 1 and 2"


def test_a_form_rejects_a_duplicate_key_and_keeps_the_text():
    class Form(forms.Form):
        value = StrictJSONField()

    form = Form({"value": DUPLICATE})
    assert form.errors == {"value": ["line 2: a.b: is given twice, in lines 1 and 2"]}
    assert form["value"].value() == DUPLICATE
    assert Form({"value": ""}).errors == {"value": ["This field is required."]}
    assert StrictJSONField().clean('{"a": 1}') == {"a": 1}
