"""Which links between two gateways work, and what may ride on them, from probes alone. A machine: no clock, no socket.

A silence has a length (``_silence_s``): since the last probe, as far as another link proves that the peer kept sending,
and no full queue excuses it; or for as long as the peer has said that it does not hear us. Three lengths matter, each
from the link's own habit (``silence_habit.py``), and none below ``multiplier`` intervals. On a link that never pauses
all three are the same.

| a silence that is | means |
|---|---|
| dearer than moving | *late*: traffic leaves. Subflows return with the first probe, the rest after a hold-down |
| dearer than sending twice | *lost*: what is under way is sent again where the traffic is now, if still kept |
| no habit of this link | *down*: people are told; its traffic is long gone |

Of a link that pauses, subflows leave only the way that is silent: what is sent the other way still arrives. Where
they carry bulk data and pauses are frequent, they leave only when it is lost (``bulk_sending.py``), and return later.
Just after a long pause, the acknowledgements of such data stay too.
Links that lose too much are left as well (``brown_out.py``); either end may ask for it.

Transitions of one link for single-path traffic (``unheard``: the peer says that it does not hear us on this link):

| state | event | next state | action |
|---|---|---|---|
| unknown | a probe arrives, not unheard | up | LinkUp (no hold-down: nothing failed yet) |
| unknown | nothing for ``startup_s`` while another link is heard | down | LinkDown |
| unknown | unheard | down | LinkDown |
| up | silent (direction rx), unheard (tx), or both | down | LinkDown, once the silence is no habit of the link |
| down | ``clean_count`` echoing probes in a row, and not unheard | hold_down | none |
| hold_down | silent, unheard or no echo | down | none (still down for everybody else) |
| hold_down | the hold-down is over (``WatchedLink.is_held``), and the link is heard | up | LinkUp after a LinkDown |

After a LinkDown, a link that goes on pausing as it is used to keeps single-path traffic away for longer than people
need to hear of: for them it is up after twice the hold-down of a failure (``_forgive``).

While one end hears nothing of the other on any link (``hearing.py``), no link fails, since no alternative is proven;
those that were up are shown as unknown. That rule is also why a link is only called silent when another one vouches:
it carried a probe that the peer sent at least as much later than the last one heard on the silent link, less an
interval, and it is not late itself (when all links are cut at once, slow ones lose what is on its way, and a fast one
would vouch with its last word). A pause of ours, of the peer or of all links is no link's silence
(``shared_pauses.py``): arrival times come from the kernel, and all that arrived is fed before ``tick``.

Source: RFC 5880 section 6.8.4 (detection time); what a silence costs, hold-down with doubling: our own design
(docs/wan/concepts.md). Deviation from RFC 5880: remote state is carried over the other links, so that a one-way failure
is known at both ends within one detection time plus one one-way delay.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from types import MappingProxyType

from apps.wan.pairs.engine.brown_out import BrownOuts
from apps.wan.pairs.engine.bulk_sending import NO_BULK, Bulk
from apps.wan.pairs.engine.full_queue import FullQueue
from apps.wan.pairs.engine.hearing import AllSilent, Hearing, HearingAgain
from apps.wan.pairs.engine.probe_pace import ProbePace
from apps.wan.pairs.engine.shared_pauses import LATE_INTERVALS, SharedPauses
from apps.wan.pairs.engine.silence_habit import SilenceHabit
from apps.wan.pairs.engine.watched_link import LinkState, WatchedLink
from nfvportal.common.probe_exchange import LateHeard, ProbeHeard, UnprovenHeard

# What people were told of and lasted so long was a failure, however often it happens.
FAILURE_S = 1.0

# After so long a pause a link first delivers its old queue, and often pauses again: bulk data stays away meanwhile.
DRAIN_S = 0.5
# It may crawl for so long. Acknowledgements that flee then would have more data sent into it, which all links wait for.
CRAWL_S = 2.0

# A link that single-path traffic had to leave is called pausing for so long.
PAUSING_S = 60.0
# The same after a single stall of an otherwise stable link, such as an interface that was reset.
SINGLE_STALL_S = 10.0

# Metered links are probed often once another one is silent for this share of what it may be, and for a while after.
DOUBTFUL_SHARE = 0.8
DOUBTFUL_S = 2.0


@dataclass(frozen=True, slots=True)
class DetectorConfig:
    """Limits of the decision.

    Args:
        interval_ms: time between two probes of the peer on one link, 1..1000.
        multiplier: intervals of silence that make a link down, at least; 2..50. Grows with the link's own gaps.
        clean_count: probes in a row before a failed link is trusted again.
        hold_base_s: hold-down after the first failure; doubles with every further one.
        hold_max_s: longest hold-down.
        flap_memory_s: a failure is forgotten after this time.
        startup_s: how long an unknown link may stay silent.
        quiet_s: how long one end may hear nothing of the other, at least, before that is reported.
    """

    interval_ms: float = 10.0
    multiplier: int = 3
    clean_count: int = 20
    hold_base_s: float = 1.0
    hold_max_s: float = 60.0
    flap_memory_s: float = 300.0
    startup_s: float = 1.0
    quiet_s: float = 1.0


@dataclass(frozen=True, slots=True)
class DataReceived:
    """What a link's interface has received since it exists, without probes; asked for by ``Detector.late``.

    ``sent_bytes`` is what it has sent, ``None`` where that says nothing of the link: others share the interface.
    """

    link: str
    at_s: float
    received_bytes: int
    sent_bytes: int | None = None


@dataclass(frozen=True, slots=True)
class LinkDown:
    """A link failed. ``direction``: ``rx`` we hear nothing, ``tx`` the peer hears nothing, ``both``."""

    link: str
    direction: str
    last_heard_s: float | None
    detected_s: float
    flap_count: int


@dataclass(frozen=True, slots=True)
class LinkUp:
    """A link works again after ``down_s`` seconds, of which ``hold_down_s`` were caution; both 0 at the first time."""

    link: str
    at_s: float
    down_s: float
    hold_down_s: float


Action = LinkDown | LinkUp | AllSilent | HearingAgain


class Detector:
    """Judges all links of one site pair.

    Args:
        links: names; at most 32.
        config: limits.
        now_s: start, on the clock that all later times use.
        rates_bps: link -> rate; the silence of a link without one is never excused.
        idle_s: metered link -> how seldom it is probed while idle.

    Complexity: ``step`` and ``tick`` are O(links).
    """

    def __init__(
        self,
        links: Sequence[str],
        config: DetectorConfig,
        now_s: float,
        rates_bps: Mapping[str, float],
        idle_s: Mapping[str, float] = MappingProxyType({}),
    ) -> None:
        self._config = config
        self._interval_s = config.interval_ms / 1000
        self._least_s = config.multiplier * self._interval_s
        self._links = {
            name: WatchedLink(
                name,
                SilenceHabit(self._interval_s, self._least_s, now_s),
                FullQueue(rates_bps.get(name, math.inf), self._interval_s),
                ProbePace(idle_s.get(name, 0.0)),
                since_s=now_s,
            )
            for name in sorted(links)
        }
        self.habits = {name: link.habit for name, link in self._links.items()}
        self._metered = [link for link in self._links.values() if link.pace.idle_s]
        self._least_idle_s = min(link.pace.idle_s for link in self._links.values())
        self._pauses = SharedPauses(self._links.values(), self._interval_s, config.multiplier, now_s)
        self._hearing = Hearing(now_s)
        self._brown_outs = BrownOuts(rates_bps, now_s)
        self.look_at_line = self._brown_outs.look_at_line
        # What ``usable`` said since anything changed.
        self._chosen: dict[tuple[bool, Bulk], frozenset[str]] = {}

    def step(
        self, event: ProbeHeard | UnprovenHeard | LateHeard | DataReceived, now_s: float
    ) -> tuple[Action, ...]:
        """Take an event; return what follows from it at once. Call ``tick`` after all that has arrived."""
        if isinstance(event, UnprovenHeard):
            self._hearing.hear_unproven(event.at_s)
            return ()
        if isinstance(event, LateHeard):
            self._brown_outs.hear_late(event.link)
            return ()
        link = self._links[event.link]
        if isinstance(event, DataReceived):
            link.queue.look(event.at_s, event.received_bytes, self._pauses.waiting_since_s(link))
            self._brown_outs.look(event.link, event.at_s, event.received_bytes)
            if event.sent_bytes is not None:
                link.pace.look(event.at_s, event.received_bytes + event.sent_bytes)
            return ()
        self._hearing.hear(event.at_s, event.echoed_s)
        self._brown_outs.hear(event.link, event.seq, event.rtt_ms)
        link.is_avoided, link.rtt_ms = event.is_avoided, event.rtt_ms or link.rtt_ms
        self._pauses.hear(link, event)
        since_s = self._pauses.waiting_since_s(link)
        is_excused = link.queue.excused_until_s > since_s or event.at_s <= link.stalled_until_s
        if link.heard_s is not None and not is_excused:
            self._learn(link, event.at_s - since_s, event.at_s - link.heard_s)
            # Once a silence is known to be the link's own, a stall of either gateway does not shorten it.
            if event.at_s - min(since_s, link.noticed_s or since_s) >= FAILURE_S and link.habit.is_frequent:
                link.crawled_s = event.at_s + CRAWL_S
        link.pace.hear(event.at_s - (link.heard_s or -math.inf), self._interval_s, is_calm=event.is_calm)
        link.heard_s = max(event.at_s, link.heard_s or -math.inf)
        link.sent_s = event.sent_s
        link.has_echo = event.echoed_s is not None
        link.clean_count = link.clean_count + 1 if link.has_echo else 0
        if link.has_echo:
            link.is_rx_down = False
        if event.sent_s >= self._pauses.newest_sent_s:
            self._take_report(event.rx_down, now_s)
        actions = [action for each in self._unheard() for action in self._leave(each, 0.0, now_s)]
        if link.state == LinkState.UNKNOWN and link.unheard_since_s == math.inf:
            link.state = LinkState.UP
            self._note(link, now_s)
            self._chosen.clear()
            actions.append(LinkUp(link.name, now_s, down_s=0.0, hold_down_s=0.0))
        return tuple(actions)

    def tick(self, now_s: float) -> tuple[Action, ...]:
        """Judge silence and hold-downs; call at ``next_deadline_s`` and at least once per interval."""
        self._pauses.tick(now_s)
        if self._brown_outs.is_due(now_s):
            self._brown_outs.weigh(
                {link.name for link in self._links.values() if link.noticed_s is None}, now_s
            )
            for link in self._links.values():
                self._note(link, now_s)
            self._chosen.clear()
        if self._is_calm(now_s):
            return ()
        self._chosen.clear()
        silences_s = {link.name: self._silence_s(link, now_s) for link in self._links.values()}
        known = [link.habit.patience(now_s) for link in self._links.values()]
        quiet_s = self._least_idle_s + max(
            self._config.quiet_s,
            2 * max(patience.late_s for patience in known),
            min(patience.down_s for patience in known),
        )
        resumed_s = max(self._pauses.own_end_s, self._pauses.resumed_at_s)
        actions: list[Action] = [*self._hearing.judge(now_s, quiet_s, resumed_s)]
        for link in self._links.values():
            actions.extend(self._leave(link, silences_s[link.name], now_s))
            actions.extend(self._return(link, silences_s[link.name], now_s))
            self._note(link, now_s)
        return tuple(actions)

    def _is_calm(self, now_s: float) -> bool:
        """Whether all is well at this moment: the usual case, told at a fraction of the cost of judging."""
        recent_s = now_s - LATE_INTERVALS * self._interval_s
        return self._hearing.is_sure(now_s, self._config.quiet_s) and all(
            link.state == LinkState.UP and link.noticed_s is None and link.owed_s > recent_s
            for link in self._links.values()
        )

    def late(self, now_s: float) -> tuple[str, ...]:
        """Return the links that will soon be judged: feed ``DataReceived`` of each before the next ``tick``."""
        if self._brown_outs.is_due(now_s):
            return tuple(self._links)
        return tuple(
            link.name
            for link in self._links.values()
            if link.state == LinkState.UP
            and not link.is_rx_down
            and now_s >= self._late_s(link, self._pauses.waiting_since_s(link))
            and link.queue.is_look_due(now_s)
        )

    def next_deadline_s(self, now_s: float) -> float:
        """Return when ``tick`` could next decide something: a silence that becomes too long, or a hold-down's end."""
        deadline_s = math.inf
        for link in self._links.values():
            since_s = self._pauses.waiting_since_s(link)
            look_s = self._late_s(link, since_s)
            if link.state == LinkState.UP and link.noticed_s is None and now_s < look_s < math.inf:
                deadline_s = min(deadline_s, look_s)  # the usual case: nothing can be decided before
                continue
            moments_s = [look_s, link.hold_until_s if link.state == LinkState.HOLD_DOWN else math.inf]
            if link.is_told:
                moments_s.append(self._forgiven_s(link, now_s))
            elif link.heard_s is not None:
                patience = link.habit.patience(now_s)
                moments_s.append(link.excused_until_s)
                for began_s in (since_s, link.unheard_since_s - patience.late_s):
                    moments_s += [began_s + each_s for each_s in patience]
            deadline_s = min([deadline_s, *(at_s for at_s in moments_s if at_s > now_s)])
        return deadline_s

    def usable(self, *, is_multipath: bool, bulk: Bulk = NO_BULK) -> frozenset[str]:
        """Return the links that traffic should ride on now; where no link is good, the least bad ones.

        Args:
            is_multipath: of subflows, whose connections go on over other links. Others stay away for a hold-down.
            bulk: links that carry bulk data.
        """
        if (is_multipath, bulk) in self._chosen:
            return self._chosen[is_multipath, bulk]
        links = self._links.values()
        heard = {
            link.name
            for link in links
            if (link.takes_subflows(self._pauses.tick_s, bulk) if is_multipath else link.noticed_s is None)
        }
        good = {link.name for link in links if link.name in heard and not self._is_lossy(link)}
        calm = {
            link.name
            for link in links
            if link.name in good and link.state in (LinkState.UP, LinkState.UNKNOWN)
        }
        chosen = (good if is_multipath else calm) or good or heard or self.up
        # At the start nothing has been proven broken, but who has a choice rides on what works.
        return self._chosen.setdefault((is_multipath, bulk), frozenset(chosen - self.unknown or chosen))

    @property
    def up(self) -> frozenset[str]:
        """Links that are not down, as people are told. Unknown ones may work, too."""
        return frozenset(link.name for link in self._links.values() if not link.is_told)

    @property
    def pausing(self) -> frozenset[str]:
        """Links that single-path traffic had to leave lately, although they did not fail."""
        return frozenset(link.name for link in self._links.values() if link.told == LinkState.PAUSING)

    @property
    def silent(self) -> frozenset[str]:
        """Links that are late now, either way."""
        return frozenset(link.name for link in self._links.values() if link.noticed_s is not None)

    @property
    def lost(self) -> frozenset[str]:
        """Links whose silence lasts so long that what is under way there should be sent again."""
        return frozenset(link.name for link in self._links.values() if link.is_lost)

    @property
    def avoided(self) -> frozenset[str]:
        """Links on which we would rather not receive, to be told to the peer in every probe."""
        return self._brown_outs.avoided

    @property
    def unknown(self) -> frozenset[str]:
        """Links of which nothing is known yet."""
        return frozenset(link.name for link in self._links.values() if link.state == LinkState.UNKNOWN)

    @property
    def is_heard(self) -> bool | None:
        """Whether probes pass in both directions on any link; ``None`` until that is known."""
        if self._hearing.direction:
            return False
        return None if len(self.unknown) == len(self._links) else True

    @property
    def rx_down(self) -> frozenset[str]:
        """Links that we do not hear, to be told to the peer in every probe."""
        return frozenset(link.name for link in self._links.values() if link.is_rx_down)

    def to_probe(self, now_s: float) -> frozenset[str]:
        """Return the links to send a probe on now, one interval after the last time.

        All are needed on a link that is new, carries data or comes back, and on every one while any is in doubt.
        """
        if not self._metered:
            return frozenset(self._links)
        is_doubtful = any(self._is_doubtful(link, now_s) for link in self._links.values())
        due = set(self._links)
        for link in self._metered:
            is_new = link.state == LinkState.UNKNOWN
            is_back = link.state == LinkState.DOWN and link.clean_count > 0
            is_needed = is_doubtful or is_new or is_back or link.pace.is_used
            link.pace.ask(now_s, is_needed=is_needed and not self._hearing.direction)
            if not link.pace.is_due(now_s + self._interval_s / 2):
                due.remove(link.name)
        return frozenset(due)

    @property
    def idle(self) -> frozenset[str]:
        """Metered links that carry no data: nobody needs to know more of them than that they work."""
        return frozenset(link.name for link in self._metered if not link.pace.is_used)

    @property
    def calm(self) -> frozenset[str]:
        """Metered links on which seldom probes are enough for us now, to be told to the peer in every probe."""
        return frozenset(link.name for link in self._metered if link.pace.is_calm)

    def _is_doubtful(self, link: WatchedLink, now_s: float) -> bool:
        """Whether traffic may soon leave a link, or has just left it."""
        if link.noticed_s is not None:
            return now_s - link.noticed_s < DOUBTFUL_S
        since_s = (
            (link.heard_s or now_s) + link.pace.idle_s
            if link.pace.idle_s
            else self._pauses.waiting_since_s(link)
        )
        return now_s - since_s >= DOUBTFUL_SHARE * link.habit.patience(now_s).late_s

    def snapshot(self) -> dict[str, dict[str, object]]:
        """Return per link: state, direction of the failure, since when, multiplier, flaps."""
        return {link.name: self._facts(link) for link in self._links.values()}

    def _facts(self, link: WatchedLink) -> dict[str, object]:
        state, direction, since_s = link.told, link.direction, link.since_s
        if not link.is_told:
            # Both the loss of hearing and its return are news that must not look older than what was told before.
            since_s = max(since_s, self._hearing.since_s)
            if self._hearing.direction:
                state, direction = LinkState.UNKNOWN, self._hearing.direction
        patience = link.habit.patience(self._pauses.tick_s)
        return {
            "state": state.value,
            "direction": direction,
            "since_s": since_s,
            "multiplier": math.ceil(patience.late_s / self._interval_s - 1e-6),
            "down_after_s": round(patience.down_s, 3),
            "flap_count": len(link.failures_s),
            "hold_until_s": link.hold_until_s if state == LinkState.HOLD_DOWN else None,
        }

    def _silence_s(self, link: WatchedLink, now_s: float) -> float:
        """Return for how long a link has been silent while another one proves that the peer kept sending."""
        if link.state == LinkState.UNKNOWN and link.heard_s is None:
            # A peer that was not there proves nothing.
            waited_s = now_s - max(link.since_s, self._pauses.resumed_at_s)
            is_proven = any(self._is_fresh(other, now_s) for other in self._links.values())
            return math.inf if is_proven and waited_s >= self._config.startup_s else 0.0
        waited_s = now_s - self._pauses.waiting_since_s(link)
        if link.heard_s is None or waited_s < self._least_s - 1e-9 or now_s < link.excused_until_s - 1e-9:
            return 0.0
        vouched_s = [
            other.sent_s
            for other in self._links.values()
            if other is not link and self._is_vouching(other, now_s)
        ]
        # Tick phases of the two ends differ by up to an interval: a fifth of one is allowed for rounding.
        proven_s = max(vouched_s, default=-math.inf) - max(link.sent_s, self._pauses.resumed_sent_s)
        return min(waited_s, proven_s + 1.2 * self._interval_s) + 1e-9

    def _late_s(self, link: WatchedLink, since_s: float) -> float:
        """Return when somebody should look whether the link is full; never, where nobody can."""
        return since_s + LATE_INTERVALS * self._interval_s if link.queue.is_known else math.inf

    def _is_fresh(self, link: WatchedLink, now_s: float) -> bool:
        return now_s - link.owed_s < link.habit.patience(now_s).late_s

    def _is_vouching(self, link: WatchedLink, now_s: float) -> bool:
        """Whether the link works at this moment: one that is late itself may have been cut together with the other."""
        late_s = min(LATE_INTERVALS, self._config.multiplier - LATE_INTERVALS) * self._interval_s
        return link.heard_s is not None and now_s - link.heard_s < late_s

    def _unheard(self) -> list[WatchedLink]:
        """Return the links that the peer does not hear."""
        return [link for link in self._links.values() if link.unheard_since_s < math.inf]

    def _take_report(self, rx_down: frozenset[str], now_s: float) -> None:
        """Follow what the peer does not hear; its silences are the link's, too."""
        for link in self._links.values():
            if link.name in rx_down:
                link.unheard_since_s = min(link.unheard_since_s, now_s)
            elif link.unheard_since_s < math.inf:
                unheard_s = link.unheard_s(now_s)
                self._learn(link, unheard_s, unheard_s)
                if link.is_stuck and unheard_s >= FAILURE_S and link.habit.is_frequent:
                    link.drained_s = now_s + DRAIN_S
                link.unheard_since_s = math.inf

    def _learn(self, link: WatchedLink, silence_s: float, lasted_s: float) -> None:
        """Count a silence that is over as the link's habit, unless it was a failure: told to people, and no short one.

        Who is told of each loose plug must hear of the next one, too. A link that pauses for longer than ``FAILURE_S``
        by habit has shorter pauses as well, which foretell the long ones, so that nobody is told of them.
        """
        if not link.is_told or lasted_s < FAILURE_S:
            link.habit.add(silence_s)

    def _leave(self, link: WatchedLink, silence_s: float, now_s: float) -> list[Action]:
        """Have traffic leave a link that is silent for too long, and tell people when that is no habit of it."""
        lasted_s = max(silence_s, link.unheard_s(now_s))
        patience = link.habit.patience(now_s)
        if self._hearing.direction or lasted_s < patience.late_s:
            return []
        if silence_s >= patience.late_s:
            link.is_rx_down, link.clean_count = True, 0
        if link.noticed_s is None:
            link.noticed_s, link.last_heard_s = now_s, link.heard_s
        if (unheard_s := link.unheard_s(now_s)) >= patience.late_s:
            link.is_stuck |= unheard_s >= patience.lost_s or not link.habit.is_frequent
        link.is_lost |= lasted_s >= patience.lost_s
        if link.state in (LinkState.UP, LinkState.UNKNOWN):
            link.state, link.clean_count, link.left_rtt_ms = LinkState.DOWN, 0, link.rtt_ms
            link.left_s = [*self._recent(link.left_s, now_s), now_s]
        if lasted_s < patience.down_s:
            return []
        link.back_s = math.inf
        if link.is_told:
            return []
        # In a two-way failure the peer's word may be faster than our own patience: we are late there as well.
        is_late = link.heard_s is None or now_s - link.heard_s > LATE_INTERVALS * self._interval_s
        is_unheard = link.unheard_since_s < math.inf
        link.direction = ("both" if is_late else "tx") if is_unheard else "rx"
        # The portal would ignore a failure that is dated before the last report of the link.
        link.told, link.since_s = LinkState.DOWN, max(link.noticed_s, link.since_s, self._hearing.since_s)
        link.failures_s = [*self._recent(link.failures_s, now_s), link.noticed_s]
        return [LinkDown(link.name, link.direction, link.last_heard_s, link.since_s, len(link.failures_s))]

    def _return(self, link: WatchedLink, silence_s: float, now_s: float) -> list[Action]:
        """Have traffic come back: subflows at once, the rest after a hold-down."""
        is_heard = not link.is_rx_down and link.unheard_since_s == math.inf and self._is_fresh(link, now_s)
        link.is_stuck &= link.unheard_since_s < math.inf or now_s < link.drained_s
        if is_heard and link.has_echo:
            link.noticed_s, link.is_lost = None, False
        if link.state == LinkState.DOWN:
            if is_heard and link.clean_count >= self._config.clean_count:
                link.state, link.hold_until_s = LinkState.HOLD_DOWN, now_s + self._hold_s(link.left_s, now_s)
        elif link.state == LinkState.HOLD_DOWN:
            if (
                silence_s >= link.habit.patience(now_s).late_s
                or link.unheard_since_s < math.inf
                or not link.has_echo
            ):
                link.state, link.clean_count = LinkState.DOWN, 0
            elif is_heard and not link.is_held(now_s):
                link.state = LinkState.UP
        return self._forgive(link, now_s) if link.is_told and link.noticed_s is None else []

    def _forgive(self, link: WatchedLink, now_s: float) -> list[Action]:
        """Tell people that a failure is over: all traffic is back, or only the link's habit keeps some away."""
        link.back_s = min(link.back_s, now_s)
        if link.state != LinkState.UP and now_s < self._forgiven_s(link, now_s):
            return []
        link.told, link.since_s, link.direction = LinkState.UP, now_s, ""
        return [LinkUp(link.name, now_s, now_s - link.failures_s[-1], self._hold_s(link.failures_s, now_s))]

    def _forgiven_s(self, link: WatchedLink, now_s: float) -> float:
        clean_s = self._config.clean_count * self._interval_s
        return link.back_s + clean_s + 2 * self._hold_s(link.failures_s, now_s)

    def _is_lossy(self, link: WatchedLink) -> bool:
        return link.is_avoided or link.name in self._brown_outs.avoided

    def _note(self, link: WatchedLink, now_s: float) -> None:
        """Keep what people see of a link, and since when."""
        told = link.state
        if not link.is_told and told != LinkState.UNKNOWN:
            since_s = max([now_s - PAUSING_S, *link.failures_s[-1:]])
            stalls_s = [at_s for at_s in link.left_s if at_s > since_s]
            is_over = (
                len(stalls_s) == 1 and now_s - stalls_s[0] > SINGLE_STALL_S and not link.habit.is_frequent
            )
            is_pausing = told != LinkState.UP or (bool(stalls_s) and not is_over)
            told = LinkState.PAUSING if is_pausing else LinkState.UP
            told = LinkState.LOSSY if self._is_lossy(link) else told
        if told != link.told:
            link.told, link.since_s = told, now_s

    def _recent(self, times_s: Sequence[float], now_s: float) -> list[float]:
        return [at_s for at_s in times_s if now_s - at_s < self._config.flap_memory_s]

    def _hold_s(self, times_s: Sequence[float], now_s: float) -> float:
        """Return the hold-down: the base, doubled with every recent time beyond the first."""
        flaps = max(1, len(self._recent(times_s, now_s)))
        return float(min(self._config.hold_max_s, self._config.hold_base_s * 2.0 ** min(flaps - 1, 30)))
