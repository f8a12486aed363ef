"""Advertisements arrive despite loss and restarts; altered and repeated messages have no effect."""

from random import Random

from apps.cluster.engine.routes.adjacency import HELLO_S, HOLD_S, Adjacency
from apps.cluster.engine.routes.fallback import Advert
from tests.support.examples import examples

TO = "10.9.0.1"
TICK_S = 0.02


def adverts(version: int) -> dict[str, Advert]:
    return {TO: Advert(1, True, version, 1)}


class Wire:
    """Two ends, each with its own clock. ``sent`` records the messages of each."""

    def __init__(self, seed: int = 0) -> None:
        self.rng, self.ends, self.now_s, self.sent = Random(seed), {}, {}, {"a": [], "b": []}
        self.restart("a")
        self.restart("b")

    def restart(self, end: str, key: bytes = b"key") -> None:
        self.ends[end] = Adjacency(key, end, "ab".replace(end, ""), self.rng.getrandbits(64))
        self.now_s[end] = 0.0  # as after a reboot

    def run(self, seconds: float, loss: float = 0.0, muted: str = "") -> None:
        for _ in range(round(seconds / TICK_S)):
            for start, end in ("ab", "ba"):
                self.now_s[start] += TICK_S
                for message in self.ends[start].messages(self.now_s[start]):
                    self.sent[start].append(message)
                    if self.rng.random() >= loss and start not in muted:
                        self.deliver(message, end)

    def deliver(self, message: bytes, end: str = "b") -> None:
        self.ends[end].receive(message, self.now_s[end])

    def received(self):
        return self.ends["b"].received(self.now_s["b"])


def established() -> Wire:
    wire = Wire()
    wire.ends["a"].advertise(adverts(1))
    wire.run(1)
    assert wire.received() == adverts(1)
    return wire


def test_state_never_goes_back_under_loss_replay_and_restarts() -> None:
    for seed in range(examples(90)):
        wire, newest = Wire(seed), 0
        for version in range(1, 100):
            if wire.rng.random() < 0.15:
                wire.restart(wire.rng.choice("ab"))
            wire.ends["a"].advertise(adverts(version))
            wire.run(2 * TICK_S, loss=0.4)
            for start, end in ("ab", "ba") * 3:
                if received := wire.received():
                    assert received[TO].cost_us >= newest, seed
                    newest = received[TO].cost_us
                wire.deliver(wire.rng.choice(wire.sent[start][-30:]), end)
        wire.run(HOLD_S, loss=0.2)
        assert wire.received() == adverts(99), seed


def test_a_restart_needs_no_timeout() -> None:
    wire = established()
    for version, end in enumerate("ab", 2):
        wire.restart(end)
        wire.ends["a"].advertise(adverts(version))
        wire.run(3 * TICK_S)
        assert wire.received() == adverts(version)


def test_altered_and_truncated_messages_are_ignored() -> None:
    wire = established()
    wire.ends["a"].advertise(adverts(2))
    wire.run(TICK_S, muted="a")
    message = wire.sent["a"][-1]
    for at in range(len(message)):
        wire.deliver(message[:at])
        wire.deliver(message[:at] + bytes([message[at] ^ 1]) + message[at + 1 :])
    assert wire.received() == adverts(1)
    wire.deliver(message)
    assert wire.received() == adverts(2)


def test_another_key_and_a_looped_link_form_no_adjacency() -> None:
    wire = established()
    wire.restart("b", key=b"other")
    wire.ends["b"].advertise(adverts(2))
    for _ in range(20):
        wire.run(TICK_S)
        for message in wire.sent["b"]:
            wire.deliver(message)
        assert wire.received() == {}


def test_adverts_expire_when_either_direction_fails() -> None:
    for muted in "ab":
        wire = established()
        recorded = list(wire.sent["a"])
        wire.run(HOLD_S + TICK_S, muted=muted)
        for message in recorded:
            wire.deliver(message)
        assert wire.received() == {}
        wire.run(2 * HELLO_S)
        assert wire.received() == adverts(1)


def test_a_settled_link_carries_only_hellos() -> None:
    wire = established()
    wire.sent["a"].clear()
    wire.run(50 * HELLO_S)
    assert 40 <= len(wire.sent["a"]) <= 50
