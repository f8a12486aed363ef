"""What a device reports about its chains."""

from apps.chains.agent.shared.reports import OverflowShares


def test_overflows_are_shared_by_the_traffic_of_the_same_period():
    shares = OverflowShares()
    assert shares.update(0, {None: 0, 1: 5000, 2: 0}) == {1: 0, 2: 0}
    assert shares.update(100, {None: 500, 1: 5100, 2: 400}) == {1: 10, 2: 40}
    # A stalled classifier reads nothing; its overflows go to the traffic that it reads next.
    assert shares.update(300, {None: 500, 1: 5100, 2: 400}) == {1: 10, 2: 40}
    assert shares.update(300, {None: 500, 2: 450}) == {2: 240}
