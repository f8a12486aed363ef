"""Fragments that come before their datagram's first one."""

import itertools

import pytest

from apps.chains.agent.classifier.fragments import WAIT_US, WAITING_MAX, EarlyFragments
from apps.chains.engine.packets.frame_builder import FrameParts, build_frame
from apps.chains.engine.packets.protocols import UDP


def fragments(ip_id=1):
    ends = bytes((10, 0, 0, 1)), bytes((192, 0, 2, 1))
    return [
        build_frame(FrameParts(*ends, UDP, bytes(16), 5, 53, fragment=fragment, ip_id=ip_id))
        for fragment in (0x2000, 0x2003, 5)
    ]


@pytest.mark.parametrize("order", list(itertools.permutations(range(3))))
def test_the_first_fragment_goes_first(order):
    early, frames = EarlyFragments(), fragments()
    passed = [one for number in order for one in early.in_order(frames[number], 0)]
    assert passed == [frames[0], *(frames[number] for number in order if number)]
    assert not early.overdue(WAIT_US)


def test_a_lone_fragment_goes_on_after_a_while():
    early, lone = EarlyFragments(), fragments()[2]
    assert not early.in_order(lone, 0)
    assert early.in_order(fragments(2)[0], 1) == [fragments(2)[0]]
    assert not early.overdue(WAIT_US - 1)
    assert early.overdue(WAIT_US) == [lone]


def test_the_oldest_makes_room():
    early, lone = EarlyFragments(), [fragments(ip_id)[1] for ip_id in range(WAITING_MAX + 2)]
    assert [one for frame in lone for one in early.in_order(frame, 0)] == lone[:2]


def test_an_identification_that_is_used_again_waits_again():
    early, (first, second, _) = EarlyFragments(), fragments()
    early.in_order(first, 0)
    assert not early.in_order(second, 60_000_000)
