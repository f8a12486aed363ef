"""Provider selection in simulated time."""

from collections import Counter

from apps.wan.uplinks.engine.provider_health import TICK_S, Provider, evaluate


class Site:
    """Providers ``a`` and ``b``, and targets ``x`` and ``y``."""

    def __init__(self, *, is_metered: bool = False) -> None:
        self.a, self.b = Provider("a"), Provider("b", is_metered=is_metered)
        self.now_s = 0.0
        self.pings: Counter[str] = Counter()
        self._replies: list[tuple[float, Provider, str]] = []

    def run(
        self, seconds: float, a: str = "xy", b: str = "xy", tunnels: str = "up up", delay_s: float = TICK_S
    ) -> str:
        """Advance with the targets that each provider reaches; return both states and the active provider."""
        for _ in range(round(seconds / TICK_S)):
            self.now_s += TICK_S
            while self._replies and self._replies[0][0] <= self.now_s:
                _, provider, target = self._replies.pop(0)
                provider.record_reply(target, delay_s)
            evaluate([self.a, self.b], dict(zip("ab", tunnels.split(), strict=True)), self.now_s)
            for provider, reached in ((self.a, a), (self.b, b)):
                due = provider.due_targets(["x", "y"], self.now_s)
                self.pings[provider.link] += len(due)
                self._replies += [(self.now_s + delay_s, provider, each) for each in due if each in reached]
        return f"{self.a.state} {self.b.state} {'a' if self.a.is_active else 'b'}"


def test_new_connections_move_before_open_ones_and_return_after_the_hold_down() -> None:
    site = Site()
    assert site.run(5) == "up up a"
    assert site.run(0.75, a="") == "down up b"
    assert site.a.is_usable
    site.run(5, a="")
    assert not site.a.is_usable
    assert site.run(4) == "up up b"
    assert site.run(4) == "up up a"
    assert site.b.is_usable


def test_failed_target_failed_headquarters_and_long_rtt_cause_no_failover() -> None:
    site = Site()
    site.run(5)
    assert site.run(3, a="x", b="x") == site.run(3, a="y", b="y") == "up up a"
    assert site.run(3, tunnels="unknown unknown") == "up up a"
    satellite = Site()
    satellite.run(2, delay_s=0.75)
    assert {satellite.run(TICK_S, delay_s=0.75) for _ in range(40)} == {"up up a"}


def test_tunnels_decide_while_no_target_replies() -> None:
    site = Site()
    assert site.run(5, "", "", "unknown unknown") == "unknown unknown a"
    assert site.run(5, "", "") == "unverified unverified a"
    assert site.run(TICK_S, "", "", "down up") == "down unverified b"
    assert site.run(5, "", "", "unknown unknown") == "down unknown b"


def test_loss_of_all_targets_ends_no_connection() -> None:
    site = Site()
    site.run(5)
    for _ in range(60):
        result = site.run(TICK_S, "", "")
        assert site.a.is_usable
    assert result == "unverified unverified a"


def test_metered_backup_is_rarely_pinged_and_is_left_after_recovery() -> None:
    site = Site(is_metered=True)
    site.run(300)
    assert site.pings["b"] == 11
    assert site.run(5, a="") == "down up b"
    assert site.run(15) == "up up a"
    assert not site.b.is_usable


def test_drained_provider_is_a_last_resort() -> None:
    site = Site()
    site.a.is_drained = True
    assert site.run(5) == "up up b"
    assert site.run(1, b="") == "up down a"


def test_the_hold_down_grows_while_a_provider_flaps_and_is_reset_when_it_is_stable() -> None:
    def hold_down_s() -> float:
        site.run(1, a="")
        return TICK_S * [site.run(TICK_S) for _ in range(100)].count("up up b")

    site = Site()
    site.run(5)
    assert [hold_down_s() for _ in range(4)] == [5, 5, 10, 20]
    for _ in range(3):
        hold_down_s()
        assert not site.a.is_active
    site.run(10)
    assert hold_down_s() == 5
