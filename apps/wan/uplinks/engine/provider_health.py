"""Decides which providers reach the Internet, when to ping, and which provider carries local break-out.

Replies from the targets decide. Where they cannot, because the targets are unreachable through all providers or a
provider has never passed a ping, the link's tunnel does.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from math import inf
from typing import Final

TICK_S: Final = 0.25
UP, UNVERIFIED, UNKNOWN, DOWN = STATES = ("up", "unverified", "unknown", "down")
# TABLE: (is metered, is active) -> seconds between pings.
INTERVAL_S: Final = {(False, True): TICK_S, (False, False): 1.0, (True, True): 1.0, (True, False): 30.0}
# After a timeout, all targets are pinged at every tick for RETRY_S, and then at most every BACKOFF_S.
RETRY_S, BACKOFF_S = 1.0, 2.0
# A cellular modem needs time to leave its idle state.
METERED_TIMEOUT_S: Final = 2.0
# The hold-down after each failure of a series. The series ends once the provider has worked for the longest of them.
HOLD_DOWNS_S: Final = (5.0, 5.0, 10.0, 20.0, 30.0)
# Moving a connection changes its public address, which ends it. So it waits longer than new connections do.
GRACE_S, GRACE_WITH_TUNNEL_S = 1.5, 5.0
TUNNEL_WORKS: Final = frozenset({"up", "pausing", "lossy", "hold_down"})


@dataclass(slots=True)
class Provider:
    """The health of one Internet uplink. Times are monotonic.

    Args:
        responder: the target that replied last; empty until one has.
        delay_s: from that request until its reply was read.
        waiting_since_s: when the first request after that reply was sent.
        is_usable: whether existing connections stay on it.
        is_impaired: whether it is lossy or slow; see ``provider_quality.py``.
        is_sharing: whether it carries some hosts beside the active provider.
    """

    link: str
    is_metered: bool = False
    is_drained: bool = False
    has_route: bool = True
    state: str = UNKNOWN
    since_s: float = 0.0
    is_active: bool = False
    is_usable: bool = True
    responder: str = ""
    delay_s: float = 1.0
    sent_s: float = -inf
    waiting_since_s: float = inf
    held_until_s: float = -inf
    recovered_s: float = -inf
    flap_count: int = 0
    is_impaired: bool = False
    is_sharing: bool = False

    def due_targets(self, targets: Sequence[str], now_s: float) -> Sequence[str]:
        """Return the targets to ping now, and record the request."""
        interval_s = INTERVAL_S[self.is_metered, self.is_active or self.is_sharing]
        if self.waiting_since_s < inf:
            is_retry = now_s - self.waiting_since_s < self._timeout_s + RETRY_S
            interval_s = TICK_S if is_retry else max(interval_s, BACKOFF_S)
        elif self.responder in targets:
            targets = [self.responder]
        if now_s - self.sent_s < interval_s - TICK_S / 2:
            return ()
        self.sent_s, self.waiting_since_s = now_s, min(self.waiting_since_s, now_s)
        return targets

    def record_reply(self, target: str, delay_s: float) -> None:
        """Record an echo reply."""
        self.responder, self.delay_s, self.waiting_since_s = target, delay_s, inf

    def has_timed_out(self, now_s: float) -> bool:
        """Whether at least two consecutive requests are overdue."""
        return now_s - self.waiting_since_s > self._timeout_s

    def is_verified(self, now_s: float) -> bool:
        """Whether a target currently replies."""
        return self.has_route and bool(self.responder) and not self.has_timed_out(now_s)

    @property
    def _timeout_s(self) -> float:
        return max(self.delay_s + TICK_S / 2, METERED_TIMEOUT_S if self.is_metered else 1.5 * TICK_S)


def evaluate(providers: Collection[Provider], tunnels: Mapping[str, str], now_s: float) -> None:
    """Update the state of all providers of a site, and select the active one.

    Args:
        providers: the preferred one first.
        tunnels: link -> state of its tunnel.
    """
    targets_work = any(each.is_verified(now_s) for each in providers)
    for each in providers:
        state = _state(each, tunnels.get(each.link, UNKNOWN), now_s, targets_work=targets_work)
        if state != each.state:
            if each.state == DOWN:
                is_flap = each.since_s - each.recovered_s < HOLD_DOWNS_S[-1]
                each.flap_count = min(each.flap_count + 1, len(HOLD_DOWNS_S) - 1) if is_flap else 0
                each.recovered_s, each.held_until_s = now_s, now_s + HOLD_DOWNS_S[each.flap_count]
            each.state, each.since_s = state, now_s
    active = min(
        (each for each in providers if each.has_route), key=lambda each: _rank(each, now_s), default=None
    )
    has_unmetered = active is not None and not active.is_metered and active.state in (UP, UNVERIFIED)
    for each in providers:
        each.is_active = each is active
        grace_s = GRACE_WITH_TUNNEL_S if tunnels.get(each.link) in TUNNEL_WORKS else GRACE_S
        has_failed = each.state == DOWN and now_s - each.since_s >= grace_s
        is_reserve = each.is_drained or (each.is_metered and has_unmetered)
        each.is_usable = each.is_active or (each.has_route and not has_failed and not is_reserve)


def is_equal(provider: Provider, active: Provider, now_s: float) -> bool:
    """Whether nothing but their order makes the active provider the better one, and both are fit for any traffic."""
    is_fit = active.state in (UP, UNVERIFIED) and not (active.is_metered or active.is_drained)
    return is_fit and provider.has_route and _rank(provider, now_s) == _rank(active, now_s)


def _state(provider: Provider, tunnel: str, now_s: float, *, targets_work: bool) -> str:
    if provider.is_verified(now_s):
        return UP
    if not provider.has_route or (provider.responder and targets_work):
        return DOWN
    if tunnel in TUNNEL_WORKS:
        return UNVERIFIED
    has_evidence = tunnel == DOWN or provider.responder or targets_work or provider.state == DOWN
    return DOWN if has_evidence and provider.has_timed_out(now_s) else UNKNOWN


def _rank(provider: Provider, now_s: float) -> tuple[int, ...]:
    if provider.state in (UNKNOWN, DOWN):
        return STATES.index(provider.state), not provider.is_active, provider.is_drained, provider.is_metered
    is_held = now_s < provider.held_until_s and not provider.is_active
    return 0, provider.is_drained, is_held, provider.is_metered, provider.is_impaired, provider.state != UP
