"""What the agent still has to tell the portal, within a bound.

Events stay until acknowledged, across reconnects. Beyond the bound, the oldest of the most numerous type are dropped
and counted, so that a flood of alerts displaces nothing else. Samples are only worth their freshness: they wait in a
short queue and are dropped, and counted, when the portal is away.
A role's ``<role>.state`` event replaces its predecessor: only the newest state matters.
"""

import json
import threading
from collections import Counter, OrderedDict, deque
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from nfvportal.agent.roles import DECLARED
from nfvportal.agent.state_changes import StateChanges
from nfvportal.common.wire import MAX_FRAME_BYTES, Frame

MAX_EVENTS = 10_000
MAX_SAMPLES = 240
MAX_STATE_BYTES = MAX_FRAME_BYTES - 1024  # the rest is for the frame's other fields


def state_parts(data: Mapping[str, object]) -> list[dict[str, object]]:
    """Return a state as one event's data, or if it exceeds a frame as several that each hold a share of its lists.

    Parts have ``is_partial``. What cannot be divided or encoded is returned as it is, and rejected when it is sent.
    """
    try:
        size_bytes = len(json.dumps(data, separators=(",", ":")))
    except (TypeError, ValueError, RecursionError):
        return [dict(data)]
    lists = {name: value for name, value in data.items() if isinstance(value, list)}
    rest = {name: value for name, value in data.items() if name not in lists}
    if size_bytes <= MAX_STATE_BYTES or not any(len(items) > 1 for items in lists.values()):
        return [dict(data)]
    if len(json.dumps(rest)) > MAX_STATE_BYTES // 2:
        return [dict(data)]
    halves = (
        {**rest, **{name: items[at::2] for name, items in lists.items()}, "is_partial": True} for at in (0, 1)
    )
    return [part for half in halves for part in state_parts(half)]


@dataclass(frozen=True, slots=True)
class Drops:
    """What was lost because the portal was away for too long."""

    event_count: int
    sample_count: int


@dataclass(slots=True)
class Outbox:
    """Thread-safe buffer of frames. ``wake`` is called after every addition, from the adding thread."""

    boot_id: str
    wake: Callable[[], None] = lambda: None
    max_events: int = MAX_EVENTS
    max_samples: int = MAX_SAMPLES
    _events: "OrderedDict[int, Frame]" = field(default_factory=OrderedDict)
    _samples: deque[Frame] = field(default_factory=deque)
    _state_ids: dict[str, range] = field(default_factory=dict)
    _changes: dict[str, StateChanges] = field(default_factory=dict)
    acknowledged_id: int = 0  # the highest
    _next_id: int = 1
    _sent_up_to: int = 0
    _event_drops: int = 0
    _sample_drops: int = 0
    _lock: threading.Lock = field(default_factory=threading.Lock)

    def add_event(self, role: str, event: str, data: Mapping[str, object], at_s: float) -> int:
        """Queue an event and return its id; of a state in several parts, the id of the last."""
        is_state = event.endswith(".state")
        with self._lock:
            parts = state_parts(self._changes_of(role).reduce(data)) if is_state else [dict(data)]
            ids = range(self._next_id, self._next_id + len(parts))
            self._next_id = ids.stop
            if is_state:
                for replaced in self._state_ids.get(event, ()):
                    self._events.pop(replaced, None)
                self._state_ids[event] = ids
                self._changes_of(role).queued(ids)
            for event_id, part in zip(ids, parts, strict=True):
                self._events[event_id] = {
                    "type": "event",
                    "id": event_id,
                    "boot_id": self.boot_id,
                    "role": role,
                    "event": event,
                    "at_s": at_s,
                    "data": part,
                }
            while len(self._events) > self.max_events:
                self._drop_from_most_numerous()
        self.wake()
        return ids[-1]

    def _drop_from_most_numerous(self) -> None:
        """Drop the oldest events of the most numerous type; up to 1 % of the bound, since counting reads them all."""
        ((noisiest, _),) = Counter(frame["event"] for frame in self._events.values()).most_common(1)
        ids = [event_id for event_id, frame in self._events.items() if frame["event"] == noisiest]
        for event_id in ids[: max(1, self.max_events // 100)]:
            del self._events[event_id]
            self._event_drops += 1

    def _changes_of(self, role: str) -> StateChanges:
        lists = DECLARED[role].state_lists if role in DECLARED else ()
        return self._changes.setdefault(role, StateChanges(lists))

    def add_samples(self, role: str, columns: Mapping[str, Sequence[object]]) -> None:
        """Queue one batch of samples."""
        frame: Frame = {
            "type": "samples",
            "role": role,
            "columns": {name: list(c) for name, c in columns.items()},
        }
        with self._lock:
            self._samples.append(frame)
            while len(self._samples) > self.max_samples:
                self._samples.popleft()
                self._sample_drops += 1
        self.wake()

    def acknowledge(self, event_id: int) -> None:
        """Forget an event that the portal has committed; unknown ids are ignored."""
        with self._lock:
            self._events.pop(event_id, None)
            self.acknowledged_id = max(self.acknowledged_id, event_id)
            for changes in self._changes.values():
                changes.acknowledge(event_id)

    def reconnected(self) -> None:
        """Send everything unacknowledged again on the new connection."""
        with self._lock:
            self._sent_up_to = 0
            self._changes.clear()

    def take(self) -> list[Frame]:
        """Return the frames to send now: events not yet sent on this connection, in order, then all samples."""
        with self._lock:
            frames = [frame for event_id, frame in self._events.items() if event_id > self._sent_up_to]
            if frames:
                self._sent_up_to = frames[-1]["id"]
            frames.extend(self._samples)
            self._samples.clear()
        return frames

    def pending(self) -> list[Frame]:
        """Return the events that the portal has not committed yet."""
        with self._lock:
            return list(self._events.values())

    def restore(self, events: Sequence[Frame]) -> None:
        """Take over what an earlier life had still to tell, under its own ``boot_id`` and ids; call it first of all."""
        with self._lock:
            self._events = OrderedDict((int(frame["id"]), frame) for frame in events)
            self._next_id = max(self._events, default=0) + 1

    @property
    def pending_count(self) -> int:
        """How many events wait for their acknowledgement."""
        return len(self._events)

    @property
    def drops(self) -> Drops:
        """What was lost so far."""
        return Drops(self._event_drops, self._sample_drops)
