"""Who reaches whom in a cluster: what one member's probes tell it, and what all members' words together mean. Pure.

Source: probes with echo are those of ``nfvportal/common/probe_exchange.py``. Deviation from watching the cluster's own
heartbeats: etcd's peer metrics show a cut after more than four seconds, this does after one.
"""

from collections import deque
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from apps.cluster.engine.values import Pair, PathState
from nfvportal.common.probe_exchange import ProbeExchange, ProbeHeard, Start

INTERVAL_S: Final = 0.2
SILENT_S: Final = 5 * INTERVAL_S
# Of the last so many probes, so many lost make a path lossy: one may be lost in any network.
WINDOW: Final = 15
LOSSY_COUNT: Final = 2


@dataclass(frozen=True, slots=True)
class PathWord:
    """What a member says of the path between another one and itself.

    Args:
        heard: ``up``, ``lossy`` or ``down`` for packets from there; ``down``: silence, whatever its cause.
        hears_us: whether our packets arrive there; ``None``: silence tells nothing of that.
        rtt_ms: median round-trip time of the last probes.
    """

    heard: PathState
    hears_us: bool | None = None
    rtt_ms: float | None = None

    @property
    def is_cut(self) -> bool:
        """Whether probes are lost entirely in either direction."""
        return self.heard is PathState.DOWN or self.hears_us is False


class PathWatch:
    """Exchanges probes with one other member and judges both directions.

    Args:
        key: 32 bytes that the members share.
        own, peer: names of the two members.
        start: this start; see ``ProbeExchange``.
        now_s: on the clock that all later times use.
    """

    def __init__(self, key: bytes, own: str, peer: str, start: Start, now_s: float) -> None:
        self._path = "\n".join(sorted((own, peer)))
        self._exchange = ProbeExchange(key, [self._path], INTERVAL_S, start, now_s)
        self._started_s = now_s
        self._heard: deque[ProbeHeard] = deque(maxlen=WINDOW)

    def send(self, now_s: float) -> bytes:
        """Return the next probe, due every ``INTERVAL_S``."""
        return self._exchange.send(self._path, now_s, frozenset())

    def receive(self, at_s: float, data: bytes) -> None:
        """Take a datagram that arrived at ``at_s``."""
        heard = self._exchange.receive(self._path, at_s, data)
        if isinstance(heard, ProbeHeard):
            last = self._heard[-1] if self._heard else heard
            # What a cut took is no loss, and a peer that has started anew counts anew.
            if heard.seq < last.seq or heard.at_s - last.at_s > SILENT_S:
                self._heard.clear()
            self._heard.append(heard)

    def word(self, now_s: float) -> PathWord | None:
        """Return how the path is; ``None`` while it is too early to tell."""
        is_early = now_s - self._started_s <= 2 * SILENT_S
        newest = self._heard[-1] if self._heard else None
        if newest is None or now_s - newest.at_s > SILENT_S:
            return None if newest is None and is_early else PathWord(PathState.DOWN)
        since = max(newest.seq - WINDOW + 1, self._heard[0].seq)
        lost_count = newest.seq - since + 1 - sum(probe.seq >= since for probe in self._heard)
        heard = PathState.LOSSY if lost_count >= LOSSY_COUNT else PathState.UP
        rtts_ms = sorted(probe.rtt_ms for probe in self._heard if probe.rtt_ms is not None)
        rtt_ms = rtts_ms[len(rtts_ms) // 2] if rtts_ms else None
        if newest.echoed_s is not None and newest.at_s - newest.echoed_s <= SILENT_S:
            return PathWord(heard, True, rtt_ms)
        # It does not hear us, unless it started or came back just now.
        is_new = is_early or newest.at_s - self._heard[0].at_s < SILENT_S
        return PathWord(heard, None if is_new else False, rtt_ms)


def silent_of(words: Mapping[str, Mapping[str, PathWord]]) -> set[str]:
    """Return members that do not speak, and that nobody hears who listens for them; arguments as in ``paths_of``."""
    return {peer for told in words.values() for peer in told} - _running(words)


def _running(words: Mapping[str, Mapping[str, PathWord]]) -> set[str]:
    heard = (
        peer for told in words.values() for peer, word in told.items() if word.heard is not PathState.DOWN
    )
    return {*words, *heard}


def paths_of(words: Mapping[str, Mapping[str, PathWord]]) -> dict[Pair, PathState]:
    """Return the paths (from, to) that are known, from the members' words.

    Silence means a cut only when the silent one is known to run: it speaks itself, or somebody else hears it. What a
    member that does not speak hears is known from those that it answers. Ends notice a cut one after the other: until
    the later one says that it goes unheard, both ways count as cut.

    Args:
        words: member that speaks -> other member -> what it says. Old words are left out before.

    Complexity: O(members^2).
    """
    running = _running(words)
    paths: dict[Pair, PathState] = {}
    for member, told in words.items():
        for peer, word in told.items():
            if word.heard is not PathState.DOWN or peer in running:
                paths[peer, member] = word.heard
            if peer not in words and word.hears_us is not None:
                paths[member, peer] = PathState.UP if word.hears_us else PathState.DOWN
    for member, told in words.items():
        for peer, word in told.items():
            back = words.get(peer, {}).get(member)
            if back is not None and back.heard is PathState.DOWN and word.hears_us is not False:
                paths[peer, member] = PathState.DOWN
    return paths
