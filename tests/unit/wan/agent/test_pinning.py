"""When a proxied transfer leaves its first link."""

from math import inf
from types import SimpleNamespace

import pytest

from apps.wan.bonding.agent.proxy import pinning
from apps.wan.bonding.agent.proxy.pinning import LEAST_BYTES, Pin, Start


@pytest.mark.parametrize("later", [Start(7, 0.0), Start(8, inf)], ids=["bonding pays", "another is best"])
def test_a_transfer_stays_on_one_link_until_the_advice_has_changed_for_a_while(later, monkeypatch):
    def transfer(seconds):
        for _ in range(seconds):
            now.at_s += 1
            pin.count(LEAST_BYTES)
        return marks

    marks, now = [], SimpleNamespace(at_s=0, advice=Start(7, inf))
    monkeypatch.setattr(pinning, "time", SimpleNamespace(monotonic=lambda: now.at_s))
    pin = Pin(SimpleNamespace(setsockopt=lambda *option: marks.append(option[-1])), lambda: now.advice)
    assert transfer(60) == [7]
    now.advice = later
    assert transfer(9) == [7]
    assert transfer(1) == [7, 0]
