"""Decides when traffic to one peer takes a detour through another member, and when it returns. Pure.

The only evidence is whether the peer port acknowledges a SYN, plain or padded, directly and through each other member.
The peer's kernel responds, so busy cores do not look like a cut, and a stopped member fails on every path alike.
Time is counted in rounds of probes, so a pause of this agent is no outage either.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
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


class _Result(Enum):
    LARGE_PASSED = auto()
    LARGE_LOST = auto()
    SMALL_PASSED = auto()
    SMALL_LOST = auto()


_TWO_LOST: Final = [_Result.LARGE_LOST] * 2
_DROPPING: Final = [*_TWO_LOST, _Result.SMALL_PASSED, *_TWO_LOST]


class Sizes:
    """Whether a path drops large packets. Each probe follows a successful handshake, so a cut does not count.

    A large probe has the size of TCP's packets on that path, so a small MTU to which TCP adapts is no fault. After two
    are lost, a small one shows whether a firewall drops all SYNs with data, which is no fault either.

    Attributes:
        drops_large: two more large probes were lost after such a small one had passed.
        has_passed: whether a large one has ever arrived.
    """

    def __init__(self) -> None:
        self.drops_large = self.has_passed = False
        self._results: list[_Result] = []  # the newest
        self._pending: _Result | None = None

    @property
    def passes_large(self) -> bool:
        """Whether the last two probes were large and arrived.

        When a fault on all paths ends, a single one would favour a hub while the direct path has its small probe.
        """
        return self._results[-2:] == [_Result.LARGE_PASSED] * 2

    @property
    def is_suspect(self) -> bool:
        """Whether large probes are being lost, and no firewall explains it."""
        return bool(self._results) and not self.passes_large and _Result.SMALL_LOST not in self._results

    def begin_probe(self) -> bool:
        """Return whether the next probe is a large one. The last one is lost if it was not acknowledged."""
        if self._pending:
            self._record(self._pending)
        is_large = self._results[-2:] != _TWO_LOST
        self._pending = _Result.LARGE_LOST if is_large else _Result.SMALL_LOST
        return is_large

    def acknowledge(self, *, is_large: bool) -> None:
        """Take the response to a probe."""
        self._pending = None
        self.has_passed |= is_large
        self._record(_Result.LARGE_PASSED if is_large else _Result.SMALL_PASSED)

    def _record(self, result: _Result) -> None:
        self._results = [*self._results[1 - len(_DROPPING) :], result]
        if result in (_Result.LARGE_PASSED, _Result.SMALL_LOST):
            self.drops_large = False
        elif self._results == _DROPPING:
            self.drops_large = True


@dataclass(slots=True)
class _Path:
    """The rounds of the two newest probes that were acknowledged, and of the newest with any response."""

    opened: tuple[int, int] = (_NEVER, _NEVER)
    responded: int = _NEVER
    sizes: Sizes = field(default_factory=Sizes)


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
        is_open = {hub: self.round - self._paths[hub].opened[1] <= WORKS_FOR for hub in self._hubs}
        known = (hub for hub in self._hubs if is_open[hub] or self.round > WORKS_FOR)
        return {hub: is_open[hub] and not self.sizes(hub).drops_large for hub in known}

    def sizes(self, path: str) -> Sizes:
        """Return the state of a path's size probes."""
        return self._paths[path].sizes

    def note(self, path: str, sent_in: int, *, is_open: bool) -> None:
        """Take the response to the probe of a round: an acknowledgement, or a refusal."""
        known = self._paths[path]
        known.responded = max(known.responded, sent_in)
        if is_open and sent_in > known.opened[1]:
            known.opened = known.opened[1], sent_in
            if path == self.route and not known.sizes.drops_large:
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
        direct = self.sizes(DIRECT)
        if missed >= FAILED_AFTER - 1 or direct.drops_large:
            self._clean_since = self.round
        if self.route and self._is_lost(self._paths[self.route], missed):
            self.route = self.requested = DIRECT
        if (missed >= FAILED_AFTER or direct.drops_large) and not self.requested:
            self._switch(is_cut=missed >= FAILED_AFTER)
        elif self.requested and self.round - self._clean_since >= self._hold_down:
            self.requested, self._returned_at = DIRECT, self.round
        if self.requested:
            self._wanted_at = self.round
        elif self.round - self._wanted_at > LINGER:
            self.route = DIRECT
        self.round += 1
        is_due = missed > 0 or direct.is_suspect or self.round % IDLE_PROBE_EVERY == 1
        return [DIRECT, *(hub for hub in self._hubs if is_due or hub == self.route)]

    def _is_lost(self, path: _Path, direct_missed: int) -> bool:
        """A refusal shows a stopped member behind a working detour, unless the direct path is open."""
        is_refused = not direct_missed and self.round - max(0, path.opened[1]) > WORKS_FOR
        is_outdone = bool(self.requested) and path.sizes.drops_large and any(map(self._is_whole, self._paths))
        return is_refused or is_outdone or self.round - path.responded >= FAILED_AFTER

    def _is_open(self, path: str) -> bool:
        return self.round - self._paths[path].opened[1] < FAILED_AFTER - 1

    def _is_whole(self, path: str) -> bool:
        return self._is_open(path) and self.sizes(path).passes_large

    def _switch(self, *, is_cut: bool) -> None:
        """Take a hub that passes what the direct path does not.

        For a cut, that is two handshakes: a member that starts opens both paths at once.
        """
        direct = self._paths[DIRECT].opened[1]
        for hub in sorted(self._hubs, key=lambda name: (self.sizes(name).drops_large, name != self.route)):
            passes_handshakes = self._paths[hub].opened[0] > direct and self._is_open(hub)
            if passes_handshakes if is_cut else self._is_whole(hub):
                is_flapping = self.round - self._returned_at < FLAPS_WITHIN
                self._hold_down = min(2 * self._hold_down, HOLD_DOWN_MAX) if is_flapping else HOLD_DOWN
                self._returned_at = _NEVER
                predates_probes = not is_cut and not self.sizes(DIRECT).has_passed
                if predates_probes or self.round - self._worked_at > BACKED_OFF_AFTER:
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
        drops_large: the peers to which the direct path drops large packets. Older agents send none.
    """

    working: Mapping[str, Mapping[str, bool]] = field(default_factory=dict)
    active: Mapping[str, str] = field(default_factory=dict)
    error: str = ""
    drops_large: Sequence[str] = ()


def detour_report_from(sent: object) -> DetourReport | None:
    """Return the report that an agent sent as JSON; ``None`` if it is malformed or the agent is too old to send one."""
    match sent:
        case {"working": dict() as working, "active": dict() as active, "error": str() as error, **newer} if (
            all(isinstance(hubs, dict) for hubs in working.values())
            and all(isinstance(hub, str) for hub in active.values())
        ):
            peers = newer.get("drops_large")
            return DetourReport(
                working, active, error[:300], (*peers,) if isinstance(peers, list | tuple) else ()
            )
    return None
