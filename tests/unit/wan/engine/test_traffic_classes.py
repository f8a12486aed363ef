"""The ready classes of traffic: no packet belongs to two, and together they share out one link."""

import pytest

from apps.wan.qos.engine.traffic_classes import CLASSES, HIGHEST, parse_match, ranges_of
from nfvportal.common.errors import InvalidInputError


def test_classes_share_out_a_link_and_no_packet_belongs_to_two() -> None:
    assert sum(each.share for each in CLASSES) == pytest.approx(1)
    for kind in HIGHEST:
        taken = [
            value
            for each in CLASSES
            for first, last in ranges_of([parse_match("", text) for text in each.match], kind)  # type: ignore[arg-type]
            for value in range(first, last + 1)
        ]
        assert len(taken) == len(set(taken)), kind


def test_prefixes_are_ranges_of_addresses() -> None:
    matches = [parse_match("", text) for text in ("10.0.0.0/24", "10.0.0.7/32", "10.0.1.0/24")]
    assert ranges_of(matches, "prefix") == [
        (10 << 24, (10 << 24) + 255),
        ((10 << 24) + 256, (10 << 24) + 511),
    ]


@pytest.mark.parametrize(
    "text", ["", "udp", "udp:0", "udp:65536", "sctp:5", "10.0.0.1/24", "tcp:22 ", 22, None]
)
def test_what_is_no_match_says_how_one_looks(text: object) -> None:
    with pytest.raises(InvalidInputError, match="must be like udp:5060-5061"):
        parse_match("match", text)
