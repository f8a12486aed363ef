"""Single values as users type them."""

from contextlib import suppress

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs import values
from tests.support.examples import examples

seeded = settings(max_examples=examples(300), derandomize=True, deadline=None)


@pytest.mark.parametrize(
    ("text", "rate_bps"),
    [
        *(
            (text, 50_000_000)
            for text in ("50 Mbit/s", "50Mbps", "50m", "50 MBit", "50\xa0Mb/s", "5e7", "0,05 G")
        ),
        *(
            (text, 50_000_000)
            for text in ("50,000,000", "50.000.000", "50 000 000", "50'000'000", "50000000.0")
        ),
        ("1G", 10**9),
        ("1E+11", 10**11),
        ("1,00E+11", 10**11),
        ("1.544 Mbit/s", 1_544_000),
        ("64 kbit/s", 64_000),
    ],
)
def test_rates(text, rate_bps):
    assert values.parse_rate("rate", text) == rate_bps


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        *((text, "is ambiguous") for text in ("50.000", "50,000", "1.000 Mbit/s", "2.048 kbit/s", "1,544 M")),
        *((text, "may mean bytes") for text in ("50 MB/s", "50MB", "50 MBps")),
        *((text, "must be a rate") for text in ("fast", "", "0", "-5M", "11T", "50/10", "nan", "5 Mibit/s")),
        ("2.5", "add a unit"),
    ],
)
def test_rejected_rates(text, cause):
    with pytest.raises(InvalidInputError, match=f"^rate: .*{cause}"):
        values.parse_rate("rate", text)


def test_a_rate_without_a_unit_counts_in_the_unit_of_its_field():
    rates = [values.parse_rate("", text, unit_bps=10**6) for text in ("7,5", "1G", "9600 bit/s")]
    assert rates == [7_500_000, 10**9, 9_600]


def test_the_range_or_the_context_resolves_an_ambiguous_number():
    assert values.parse_number("", "50,733", -90, 90) == 50.733
    assert values.parse_number("", "1.500", decimal_mark=".") == 1.5
    assert values.parse_whole("", "50.000", decimal_mark=",") == 50_000
    with pytest.raises(InvalidInputError, match="write 50000 or 50"):
        values.parse_whole("", "50.000", decimal_mark=".")


@pytest.mark.parametrize("text", ["1,5,5", "10.10.100", "1.234.5", "1e999", "inf", ".", "1 2", "٣", "0x10"])
def test_malformed_numbers(text):
    with pytest.raises(InvalidInputError, match="must be a number"):
        values.parse_number("", text)


def test_ports():
    assert {values.parse_port_range("", text) for text in ("20-23", "20:23", "20..23", "20 – 23")} == {
        (20, 23)
    }
    assert values.parse_ports("", ["443, 20 - 22", 80, "443"], 5) == [443, 20, 21, 22, 80]
    for wrong in ("23-20", "0", "65536", "1-6", "80.000", True, "http", "20-"):
        with pytest.raises(InvalidInputError):
            values.parse_ports("", wrong, 5)


@pytest.mark.parametrize("text", ["aa:bb:cc:00:00", "aa:bb-cc:00:00:05", "1122334455", "1.12233E+11", 5])
def test_malformed_mac_addresses(text):
    with pytest.raises(InvalidInputError, match="must be a MAC address"):
        values.parse_mac("", text)


@seeded
@given(st.binary(min_size=6, max_size=6))
def test_every_notation_of_a_mac_address_gives_the_same(octets):
    unpadded = ":".join(f"{octet:x}" for octet in octets)
    forms = (octets.hex(), octets.hex("-").upper(), octets.hex(".", 2), octets.hex("-", 3), unpadded)
    assert {values.parse_mac("", form) for form in forms} == {octets.hex(":")}


@seeded
@given(st.integers(1, 10**7), st.integers(0, 6))
def test_a_formatted_rate_reads_back(digits, zeros):
    rate_bps = digits * 10**zeros
    assert values.parse_rate("", values.format_rate(rate_bps)) == rate_bps


@seeded
@given(st.integers(-(10**9), 10**9), st.integers(0, 4), st.sampled_from([",.", ".,", " ,", "'."]))
def test_a_number_in_any_locale_is_read_correctly_or_called_ambiguous(digits, places, marks):
    number = digits / 10**places
    text = f"{number:,.{places}f}".translate(str.maketrans(",.", marks))
    assert values.parse_number("", text, decimal_mark=marks[1]) == number
    try:
        outcome = values.parse_number("", text)
    except InvalidInputError as error:
        outcome = error.limit
    assert outcome == number or "is ambiguous" in outcome


@seeded
@given(st.text("0123456789.,-+eE :_'kMGb/", max_size=12) | st.text(max_size=8) | st.floats() | st.integers())
def test_parsers_raise_only_invalid_input(value):
    parsers = (values.parse_number, values.parse_whole, values.parse_rate, values.parse_port_range)
    for parse in (*parsers, values.parse_mac, values.parse_flag):
        with suppress(InvalidInputError):
            parse("", value)
