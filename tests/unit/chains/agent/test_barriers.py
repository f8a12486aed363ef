"""When the classifier takes a row for empty. ``programs/test_steering.py`` changes plans in a real kernel."""

from types import SimpleNamespace

from apps.chains.agent.classifier import steering
from apps.chains.agent.classifier.matching import FIRST_PORT, PathFlow

LAN, WAN = FIRST_PORT, FIRST_PORT + 1


def test_only_its_own_barrier_shows_that_a_direction_is_empty(monkeypatch):
    def is_drained(entry, exit):
        row = SimpleNamespace(segment=SimpleNamespace(steps=[[1]]), entry_port=entry, exit_port=exit)
        clock.now_s += 2 * steering.OVERTAKEN_S
        return ports.is_drained(PathFlow(), [row])

    clock, sent = SimpleNamespace(now_s=0.0, monotonic=lambda: clock.now_s), []
    monkeypatch.setattr(steering, "time", clock)
    ports = steering.Steering(None, {}, None, None)
    ports.numbers, ports._wanted = {"row": LAN}, {"row": True}
    ports.sockets = dict.fromkeys((LAN, WAN), SimpleNamespace(send=sent.append))

    assert not is_drained(LAN, WAN)
    assert not is_drained(WAN, LAN)
    forward, back = sent
    assert ports.hear(WAN, back)
    assert not is_drained(LAN, WAN)
    assert ports.hear(WAN, forward)
    assert is_drained(LAN, WAN)
    assert not is_drained(WAN, LAN)
