"""Checked values come back as they were; what breaks a limit names its field and the limit."""

import math
from collections.abc import Callable

import pytest

from nfvportal.common.checks import (
    choice_of,
    fields_of,
    flag_of,
    list_of,
    number_of,
    object_of,
    text_of,
    whole_of,
)
from nfvportal.common.errors import InvalidInputError

REFUSED: list[tuple[Callable[[str, object], object], list[object], str]] = [
    (lambda field, value: whole_of(field, value, 1, 9), [0, 10, 2.0, True, "3", None], "whole number from 1 to 9"),
    (lambda field, value: number_of(field, value, 0, 1), [-0.1, 1.1, math.nan, True, "0"], "number from 0 to 1"),
    (flag_of, [0, 1, None, "true"], "true or false"),
    (lambda field, value: text_of(field, value, 3), ["long", "a\0", "\ud800", 7, None], "at most 3 characters"),
    (lambda field, value: text_of(field, value, 3, 1), [""], "1 to 3 characters"),
    (lambda field, value: choice_of(field, value, ["a", "b"]), ["c", None, ["a"]], "one of a, b"),
    (lambda field, value: list_of(field, value, 1, 2), [[], [1, 2, 3], "ab", None], "list of 1 to 2 items"),
    (object_of, [[], None, "{}"], "an object"),
]  # fmt: skip


@pytest.mark.parametrize(("check", "values", "words"), REFUSED)
def test_what_breaks_a_limit_is_refused(
    check: Callable[[str, object], object], values: list[object], words: str
) -> None:
    for value in values:
        with pytest.raises(InvalidInputError) as caught:
            check("here", value)
        assert caught.value.field == "here"
        assert words in caught.value.limit


def test_what_keeps_its_limit_comes_back() -> None:
    assert (whole_of("", 9, 1, 9), number_of("", 1, 0, 1), flag_of("", False)) == (9, 1.0, False)
    assert (text_of("", "", 3), choice_of("", "b", "ab"), list_of("", [1], 1, 2)) == ("", "b", [1])


def test_fields_are_all_known_and_none_is_missing() -> None:
    assert fields_of("", {"a": 1}, required=("a",), optional=("b",)) == {"a": 1}
    for row, field in (({"b": 2}, "at.a"), ({"a": None}, "at.a"), ({"a": 1, "c": 3}, "at.c")):
        with pytest.raises(InvalidInputError) as caught:
            fields_of("at", row, required=("a",), optional=("b",))
        assert caught.value.field == field
