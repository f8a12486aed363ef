"""A way that drops large packets is found out, whatever else it loses, and so is that it takes them again."""

import pytest

from apps.wan.pairs.engine.path_mtu import PathMtu
from nfvportal.common.probe_codec import HEADER_BYTES, PROBE_BYTES
from nfvportal.common.probe_exchange import ProbeExchange, Start

INTERVAL_S = 0.01


class Way:
    """Two ends whose link drops from a to b what is larger than ``mtu_bytes``, and every ``lost_every``-th packet."""

    def __init__(self, mtu_bytes: int, interface_bytes: int = 1500, lost_every: int = 0) -> None:
        self.mtu_bytes, self.interface_bytes, self.lost_every = mtu_bytes, interface_bytes, lost_every
        self.now_s, self.sent_bytes, self._count = 0.0, 0, 0
        self.found = PathMtu(INTERVAL_S)
        self._a, self._b = (
            ProbeExchange(bytes(32), ["dsl"], INTERVAL_S, Start(boot_id, boot_id * 10**15, 7), 0.0)
            for boot_id in (1, 2)
        )

    def until(self, until_s: float) -> int | None:
        """Live on, and return the limit that end a has found."""
        while self.now_s < until_s:
            self.now_s += INTERVAL_S
            self._a.receive("dsl", self.now_s, self._b.send("dsl", self.now_s, frozenset()))
            sent = [self._a.send("dsl", self.now_s, frozenset())]
            if self.found.is_due(self.now_s, self._a.told_class("dsl")):
                sizes = self.found.due(self.now_s, self.interface_bytes, self._a.told_class("dsl"))
                sent += [self._a.send_sized("dsl", self.now_s, size) for size in sizes]
            for data in sent:
                self._count += 1
                self.sent_bytes += len(data) - PROBE_BYTES
                is_lost = self.lost_every and self._count % self.lost_every == 0
                if len(data) + HEADER_BYTES <= self.mtu_bytes and not is_lost:
                    self._b.receive("dsl", self.now_s, data)
        return self.found.limit_bytes


@pytest.mark.parametrize("interface_bytes", [1500, 1492, 1420, 9000])
def test_a_way_that_takes_all_has_no_limit_and_costs_a_packet_a_second(interface_bytes: int) -> None:
    way = Way(9000, interface_bytes)
    assert way.until(30) is None
    assert way.sent_bytes < 45 * 1500


def test_a_way_that_shrinks_is_known_within_seconds_and_so_is_its_return() -> None:
    way = Way(1500)
    assert way.until(5) is None
    way.mtu_bytes = 1280
    assert way.until(7.2) == 1280
    way.mtu_bytes = 1400
    assert way.until(13) == 1400
    way.mtu_bytes = 1500
    assert way.until(16) is None


@pytest.mark.parametrize("lost_every", [10, 33])
def test_a_lossy_way_is_not_called_narrow(lost_every: int) -> None:
    way = Way(1500, lost_every=lost_every)
    for at_s in range(1, 60):
        assert way.until(at_s) is None


def test_a_peer_that_does_not_say_is_asked_seldom() -> None:
    way = Way(0)
    assert way.until(60) is None
    assert way.sent_bytes < 60 * 4000
