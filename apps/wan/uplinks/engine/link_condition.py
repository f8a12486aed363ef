"""The recent quality and load of a link, and which links exceed a class's thresholds. No clock, no socket."""

import math
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from apps.wan.qos.engine.class_limits import RETURN_SHARE
from apps.wan.reservations.engine.grants import Rates

LOSS_MEMORY_S: Final = 15.0
# A window that loses more is an interruption, which failover handles.
INTERRUPTED_RATIO: Final = 0.5
# From this share of its rate on, a link's own traffic may cause its loss and delay.
LOADED_SHARE: Final = 0.5
EMPTY_RTT_MEMORY_S: Final = 20.0
# For how long a link must exceed a threshold, and then keep it again.
LEAVE_AFTER_S, RETURN_AFTER_S = 2.0, 30.0


@dataclass(slots=True)
class LinkCondition:
    """``rtt_ms`` and ``load`` are those of the last window. ``empty_rtt_ms`` is without the queue that load builds."""

    state: str = "unknown"
    rtt_ms: float | None = None
    empty_rtt_ms: float | None = None
    loss_ratio: float = 0.0
    load: Rates = Rates(0, 0)  # noqa: RUF009  # immutable
    is_loaded: bool = False

    def add(
        self, window_s: float, rtt_ms: float | None, loss_ratio: float | None, load: Rates, rates: Rates
    ) -> None:
        """Take a window of probes, and what the link carried and could carry in it."""
        self.load = load
        self.is_loaded = any(used >= LOADED_SHARE * rate for used, rate in zip(load, rates, strict=True))
        if loss_ratio is not None and loss_ratio < INTERRUPTED_RATIO:
            self.loss_ratio += (loss_ratio - self.loss_ratio) * min(1.0, window_s / LOSS_MEMORY_S)
        if rtt_ms is not None:
            empty_ms = rtt_ms if self.empty_rtt_ms is None else min(rtt_ms, self.empty_rtt_ms)
            weight = 0.0 if self.is_loaded else min(1.0, window_s / EMPTY_RTT_MEMORY_S)
            self.rtt_ms, self.empty_rtt_ms = rtt_ms, empty_ms + (rtt_ms - empty_ms) * weight


@dataclass(slots=True)
class Thresholds:
    """The links that exceed the thresholds of one class."""

    max_rtt_ms: float | None
    max_loss_ratio: float | None
    _beyond: set[str] = field(default_factory=set)
    _agreed_s: dict[str, float] = field(default_factory=dict)

    def judge(self, conditions: Mapping[str, LinkCondition], now_s: float) -> frozenset[str]:
        """Return those to avoid among some links. If all are poor, none is."""
        for name, each in conditions.items():
            was_beyond = name in self._beyond
            share = RETURN_SHARE if was_beyond else 1.0
            limits = (each.rtt_ms or 0, self.max_rtt_ms), (each.loss_ratio, self.max_loss_ratio)
            is_beyond = any(most is not None and value > share * most for value, most in limits)
            patience_s = RETURN_AFTER_S if was_beyond else LEAVE_AFTER_S
            if is_beyond != was_beyond and now_s - self._agreed_s.get(name, math.inf) >= patience_s:
                self._beyond ^= {name}
            if is_beyond == (name in self._beyond) or name not in self._agreed_s:
                self._agreed_s[name] = now_s
        beyond = self._beyond.intersection(conditions)
        return frozenset(beyond if len(beyond) < len(conditions) else ())
