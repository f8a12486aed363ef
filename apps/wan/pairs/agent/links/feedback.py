"""Keeps a site pair's ``Feedback``: the branch measures and sends it, and the headquarters receives it."""

import math
from collections.abc import Callable, Mapping
from typing import Final

from apps.wan.formats.link_feedback import Feedback, LinkFeedback, decode_feedback, encode_feedback
from apps.wan.formats.pair_spec import GatewayLink, PairSpec
from apps.wan.uplinks.engine.link_condition import LinkCondition, Thresholds
from apps.wan.uplinks.engine.link_meter import LinkMeters
from nfvportal.common.probe_exchange import ProbeHeard

# A note is repeated while it says anything, and for a while after. The headquarters believes it for longer.
REPEAT_S, FAREWELL_S, BELIEVED_S = 2.0, 6.0, 30.0
JUDGE_EVERY_S: Final = 0.5


class PairFeedback:
    """For the probing thread.

    Args:
        line_bytes: returns what a link's line has received and sent, if that is known.
        conditions: of the gateway's links, by name.
    """

    def __init__(
        self,
        spec: PairSpec,
        line_bytes: Callable[[GatewayLink], tuple[int, int] | None],
        conditions: Mapping[str, LinkCondition],
    ) -> None:
        self.current: Feedback = {}
        self._line_bytes, self._conditions = line_bytes, conditions
        self._links = {link.name: link for link in spec.links}
        self._meters: LinkMeters | None = None
        self._thresholds: dict[str, Thresholds] = {}
        self._avoided: dict[str, frozenset[str]] = {}  # links by class
        self._due: set[str] = set()
        self._is_stale = False
        self._note = b""
        self._judged_s = self._noted_s = self._said_s = -math.inf
        self.update(spec)

    def update(self, spec: PairSpec) -> None:
        """Follow a spec with the same links."""
        self._spec, self._is_stale, is_branch = spec, True, spec.side == "a"
        meters = self._meters or LinkMeters({link.name: link.rates for link in spec.links})
        self._meters = meters if is_branch and spec.measures_rates else None
        before, self._thresholds, self._avoided = self._thresholds, {}, {}
        for each in (each for each in spec.classes if is_branch and each.has_thresholds):
            old, limits = before.get(each.name), (each.max_rtt_ms, each.max_loss_ratio)
            is_same = old is not None and (old.max_rtt_ms, old.max_loss_ratio) == limits
            self._thresholds[each.name] = old if old and is_same else Thresholds(*limits)
        self._judged_s = -math.inf

    def hear(self, probe: ProbeHeard) -> None:
        """Take a probe."""
        if self._meters and self._meters.hear(probe):
            self._due.add(probe.link)

    def receive(self, note: bytes | None, now_s: float) -> None:
        """At a headquarters: take the branch's note, if one has come."""
        if note is not None:
            self.current, self._noted_s = decode_feedback(self._spec, note), now_s
        elif self.current and now_s - self._noted_s > BELIEVED_S:
            self.current = {}

    def measure(self, now_s: float) -> bytes | None:
        """At a branch, after all probes that have arrived: bring ``current`` up to date; return a note that is due."""
        while self._meters and self._due:
            name = self._due.pop()
            if counts := self._line_bytes(self._links[name]):
                self._meters.step(name, now_s, *counts)
                self._is_stale = True
        if self._thresholds and now_s - self._judged_s >= JUDGE_EVERY_S:
            self._judged_s, self._is_stale = now_s, True
            own = {name: self._conditions[name] for name in self._links if name in self._conditions}
            self._avoided = {name: each.judge(own, now_s) for name, each in self._thresholds.items()}
        before = self.current
        if self._is_stale:
            self.current, self._is_stale = self._found(), False
        if self.current:
            self._said_s = now_s
        is_repeat_due = now_s - self._noted_s >= REPEAT_S and now_s - self._said_s < FAREWELL_S
        if self.current == before and not is_repeat_due:
            return None
        note = encode_feedback(self._spec, self.current)
        if note == self._note and not is_repeat_due:
            return None
        self._note, self._noted_s = note, now_s
        return note

    def _found(self) -> Feedback:
        found, meters = {}, self._meters
        for name, link in self._links.items():
            rates = (meters.rates(name), meters.shaped(name)) if meters else (link.rates, link.rates)
            classes = frozenset(each for each, links in self._avoided.items() if name in links)
            if classes or rates != (link.rates, link.rates):
                found[name] = LinkFeedback(*rates, classes)
        return found
