"""Decides when traffic to one peer takes a detour through another member, and when it returns. Pure.

The only evidence is whether the peer port acknowledges a SYN, directly and through each other member. The peer's kernel
responds, so busy cores do not look like a cut, and a stopped member fails on every path alike. Time is counted in
rounds of probes, so a pause of this agent is no outage either.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

ROUND_S: Final = 0.2
DIRECT: Final = ""
# TCP retransmits 0.2, 0.6, 1.4 and 3 s after a loss. The switch comes before the third retransmission.
FAILED_AFTER: Final = 4
IDLE_PROBE_EVERY: Final = 10
WORKS_FOR: Final = 3 * IDLE_PROBE_EVERY
HOLD_DOWN: Final = 75
HOLD_DOWN_MAX: Final = 32 * HOLD_DOWN
FLAPS_WITHIN: Final = 300
# A route outlasts the last request for it, from either end, by this much. Both ends so return together.
LINGER: Final = 15
# After an outage this long, TCP has backed off so far that reconnecting is faster.
BACKED_OFF_AFTER: Final = 15
RESET_DELAY: Final = 3  # until the peer has followed, resets could be lost too
_NEVER: Final = -(2**31)


@dataclass(slots=True)
class _Path:
    """The rounds of the two newest probes that were acknowledged, and of the newest with any response."""

    opened: tuple[int, int] = (_NEVER, _NEVER)
    responded: int = _NEVER


class Detour:
    """The paths to one peer. A hub is the member that forwards.

    Args:
        hubs: in order of preference, which all members share.
        hub: the one that is in use already, after a restart of the agent.

    Attributes:
        round: the number of the current round.
        route: the hub through which traffic goes now, or ``DIRECT``.
        requested: the hub that this end asks the peer to use, or ``DIRECT``.
    """

    def __init__(self, hubs: Iterable[str], hub: str = DIRECT) -> None:
        self.round, self.route, self.requested = 0, hub, hub
        self._hubs = tuple(hubs)
        self._paths = {name: _Path() for name in (DIRECT, *self._hubs)}
        self._paths[hub].responded = self._clean_since = self._wanted_at = 0
        self._returned_at = self._reset_at = self._worked_at = _NEVER
        self._hold_down = HOLD_DOWN

    @property
    def must_reset(self) -> bool:
        """Whether stalled connections should be reset in this round."""
        return self.round == self._reset_at

    def working(self) -> dict[str, bool]:
        """Return whether the detour through each hub works, as far as that is known."""
        works = {hub: self.round - self._paths[hub].opened[1] <= WORKS_FOR for hub in self._hubs}
        return {hub: is_working for hub, is_working in works.items() if is_working or self.round > WORKS_FOR}

    def note(self, path: str, sent_in: int, *, is_open: bool) -> None:
        """Take the response to the probe of a round: an acknowledgement, or a refusal."""
        known = self._paths[path]
        known.responded = max(known.responded, sent_in)
        if is_open and sent_in > known.opened[1]:
            known.opened = known.opened[1], sent_in
            if path == self.route:
                self._worked_at = sent_in

    def follow(self, hub: str) -> None:
        """Take the peer's request. It may see a fault that probes from here do not meet."""
        if hub in self._hubs and not self.requested:
            if hub != self.route:
                self._paths[hub].responded = self.round
            self.route, self._wanted_at = hub, self.round

    def advance(self) -> list[str]:
        """Decide, begin the next round, and return the paths to probe in it."""
        missed = self.round - max(0, self._paths[DIRECT].opened[1])
        if missed >= FAILED_AFTER - 1:
            self._clean_since = self.round
        if self.route and self._is_lost(self._paths[self.route], missed):
            self.route = self.requested = DIRECT
        if missed >= FAILED_AFTER and not self.requested:
            self._switch()
        elif self.requested and self.round - self._clean_since >= self._hold_down:
            self.requested, self._returned_at = DIRECT, self.round
        if self.requested:
            self._wanted_at = self.round
        elif self.round - self._wanted_at > LINGER:
            self.route = DIRECT
        self.round += 1
        is_due = missed > 0 or self.round % IDLE_PROBE_EVERY == 1
        return [DIRECT, *(hub for hub in self._hubs if is_due or hub == self.route)]

    def _is_lost(self, path: _Path, direct_missed: int) -> bool:
        """A refusal shows a stopped member behind a working detour, unless the direct path is open."""
        is_refused = not direct_missed and self.round - max(0, path.opened[1]) > WORKS_FOR
        return is_refused or self.round - path.responded >= FAILED_AFTER

    def _switch(self) -> None:
        """Take a hub that passed two probes while the direct path did not. A member that starts opens both at once."""
        direct = self._paths[DIRECT].opened[1]
        for hub in sorted(self._hubs, key=lambda name: name != self.route):
            older, newer = self._paths[hub].opened
            if older > direct and self.round - newer < FAILED_AFTER - 1:
                is_flapping = self.round - self._returned_at < FLAPS_WITHIN
                self._hold_down = min(2 * self._hold_down, HOLD_DOWN_MAX) if is_flapping else HOLD_DOWN
                self._returned_at = _NEVER
                if self.round - self._worked_at > BACKED_OFF_AFTER:
                    self._reset_at = self.round + RESET_DELAY
                self.route = self.requested = hub
                return


@dataclass(frozen=True, slots=True)
class DetourReport:
    """What an agent reports about a cluster's prepared relays, by member name.

    Args:
        working: peer -> hub -> whether the peer port responds through it.
        active: peer -> the hub in use.
        error: why they could not be set up.
    """

    working: Mapping[str, Mapping[str, bool]] = field(default_factory=dict)
    active: Mapping[str, str] = field(default_factory=dict)
    error: str = ""


def detour_report_from(sent: object) -> DetourReport | None:
    """Return the report that an agent sent as JSON; ``None`` if it is malformed or the agent is too old to send one."""
    match sent:
        case {"working": dict() as working, "active": dict() as active, "error": str() as error} if all(
            isinstance(hubs, dict) for hubs in working.values()
        ) and all(isinstance(hub, str) for hub in active.values()):
            return DetourReport(working, active, error[:300])
    return None
