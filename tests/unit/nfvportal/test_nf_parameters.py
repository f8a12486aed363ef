"""Parameter schemas of NFs, compared with the ``jsonschema`` library."""

import pytest
from jsonschema import Draft202012Validator

from nfvportal.common.errors import InvalidInputError
from nfvportal.sdk.nf_parameters import checked_params, checked_schema

PORT = {"type": "integer", "minimum": 1, "maximum": 80}
VALUES = [
    None,
    True,
    0,
    1,
    1.0,
    1.5,
    80,
    81,
    "",
    "ab",
    "abcd",
    "1",
    [],
    [1],
    [0],
    [1, 2, 3],
    {},
    {"a": 1},
    {"b": 1},
    {"a": "1"},
]


def is_valid(schema, value):
    checked = checked_schema("parameters", {"properties": {"x": schema}})
    try:
        checked_params(checked, {"x": value})
    except InvalidInputError:
        return False
    return True


@pytest.mark.parametrize(
    "schema",
    [
        PORT,
        {"type": "number", "minimum": 1.5},
        {"type": "integer", "enum": [1, 81]},
        {"type": "boolean"},
        {"type": "string", "minLength": 1, "maxLength": 3, "pattern": "b"},
        {"type": "array", "items": PORT, "minItems": 1, "maxItems": 2},
        {"type": "object", "properties": {"a": PORT}, "required": ["a"], "additionalProperties": False},
        {"type": "object", "additionalProperties": PORT},
    ],
)
def test_it_agrees_with_json_schema(schema):
    assert [is_valid(schema, value) for value in VALUES] == list(
        map(Draft202012Validator(schema).is_valid, VALUES)
    )


@pytest.mark.parametrize(
    ("keywords", "good", "bad"),
    [
        ({}, "a b", "a\nb"),
        ({"format": "multiline"}, "a\nb", "\0"),
        ({"format": "ip-address"}, "::1", "::1%]x"),
        ({"format": "ip-network"}, "10.0.0.0/8", "10.0.0.1/8"),
    ],
)
def test_formats(keywords, good, bad):
    assert [is_valid({"type": "string", **keywords}, text) for text in (good, bad)] == [True, False]


def test_defaults_are_filled_in_and_errors_name_the_item():
    rule = {"type": "object", "properties": {"port": {**PORT, "default": 80}}}
    schema = {"properties": {"rules": {"type": "array", "items": rule, "default": [{}]}}}
    assert checked_params(schema, {}) == {"rules": [{"port": 80}]}
    with pytest.raises(InvalidInputError, match=r"params.rules\[1\].prot: is unknown; known: port"):
        checked_params(schema, {"rules": [{}, {"prot": 1}]})


@pytest.mark.parametrize(
    "schema",
    [
        {},
        {"type": "array"},
        {**PORT, "default": 0},
        {**PORT, "minimum": "1"},
        {"type": "string", "pattern": "("},
        {"type": "object", "required": ["a"]},
    ],
)
def test_a_wrong_schema_is_rejected(schema):
    with pytest.raises(InvalidInputError, match=r"parameters\.properties\.x\."):
        checked_schema("parameters", {"properties": {"x": schema}})
