"""Addresses of names, from answers of DNS."""

from ipaddress import ip_address

from hypothesis import given
from hypothesis import strategies as st

from apps.wan.qos.engine.name_book import KEPT_S, MAX_ADDRESSES, NameBook
from tests.unit.wan.engine.dns_responses import answer


def learned(*messages: bytes, after_s: float = 0) -> list[str]:
    book = NameBook()
    book.watch(["example.com"])
    for message in messages:
        book.hear(message, 0)
    return [str(ip_address(each)) for each in book.addresses("example.com", after_s)]


def test_a_name_stands_for_those_below_it_for_a_day() -> None:
    told = answer("Meet.Example.com", "10.0.0.1", "fd00::1")
    assert learned(told, answer("badexample.com", "10.0.0.2"), answer("com", "10.0.0.3")) == [
        "10.0.0.1",
        "fd00::1",
    ]
    assert learned(told, after_s=KEPT_S) == []


def test_questions_errors_and_all_that_is_cut_short_tell_nothing() -> None:
    whole = answer("example.com", "10.0.0.1")
    assert learned(*(answer("example.com", "10.0.0.1", flags=flags) for flags in (0x0100, 0x8183))) == []
    assert learned(*(whole[:size] for size in range(len(whole)))) == []


def test_the_address_that_was_not_heard_for_longest_makes_room() -> None:
    found = learned(answer("example.com", *range(MAX_ADDRESSES), 0, 9999))
    assert (len(found), found[:2]) == (MAX_ADDRESSES, ["0.0.0.0", "0.0.0.2"])


@given(st.integers(0, 60), st.binary(max_size=60))
def test_garbage_takes_nothing_away(at: int, garbage: bytes) -> None:
    whole = answer("example.com", "10.0.0.1")
    assert "10.0.0.1" in learned(whole, whole[:at] + garbage)
