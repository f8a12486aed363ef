"""Leaves out of a large state what the portal already has, so that one branch's failure is one item's report."""

import time
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

LARGE_FROM_ITEMS: Final = 32
WHOLE_EVERY_S: Final = 600.0


@dataclass(slots=True)
class StateChanges:
    """Of one role on one connection; ``lists`` names the lists whose items are independent of each other.

    An item is known if it was in the last acknowledged state and in every one since: a state that was replaced before
    its acknowledgement may or may not have been stored.
    """

    lists: Collection[str]
    _known: set[tuple[str, str]] = field(default_factory=set)
    _newest: set[tuple[str, str]] = field(default_factory=set)
    _unacknowledged: set[int] = field(default_factory=set)
    _whole_due_s: float = 0.0

    def reduce(self, state: Mapping[str, object]) -> dict[str, object]:
        """Return a state without its known items. Call ``queued`` next."""
        if time.monotonic() >= self._whole_due_s:
            self._known, self._whole_due_s = set(), time.monotonic() + WHOLE_EVERY_S
        reduced, self._newest = dict(state), set()
        for name in self.lists:
            if isinstance(items := state.get(name), list) and len(items) >= LARGE_FROM_ITEMS:
                keyed = {(name, repr(item)): item for item in items}
                self._newest.update(keyed)
                reduced[name] = [item for key, item in keyed.items() if key not in self._known]
        self._known &= self._newest
        return reduced | {"is_partial": True} if self._known else reduced

    def queued(self, event_ids: Iterable[int]) -> None:
        """Note the events that carry the newest state."""
        self._unacknowledged = set(event_ids)

    def acknowledge(self, event_id: int) -> None:
        """Note that the portal has committed an event."""
        if self._unacknowledged == {event_id}:
            self._known = set(self._newest)
        self._unacknowledged.discard(event_id)
