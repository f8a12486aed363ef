"""A simulation that loses, doubles, delays and crashes, and checks at each step what the Raft paper promises."""

from random import Random

from apps.cluster.engine.raft.protocol import (
    Action,
    Apply,
    Entry,
    Message,
    Persist,
    Read,
    Readable,
    Restore,
    Role,
    Settings,
)
from apps.cluster.engine.raft.simulation import Simulation
from apps.cluster.engine.values import Snapshot


class CheckedSimulation(Simulation):
    """Checks the five properties of the paper's figure 3, and that reads see all writes finished before.

    Args:
        crash_ratio: share of steps in which the member crashes, at a random point among the actions.
        chaos_ratio: share of messages that are doubled or delayed by up to three election timeouts.
    """

    def __init__(
        self,
        start: Snapshot,
        rng: Random,
        settings: Settings = Settings(),
        *,
        delay_s: tuple[float, float] = (0.0005, 0.002),
        crash_ratio: float = 0.0,
        chaos_ratio: float = 0.0,
    ) -> None:
        self.crash_ratio = crash_ratio
        self.chaos_ratio = chaos_ratio
        self.step_count = 0
        self.committed: list[tuple[Entry, int]] = []  # with the term in which it was committed
        self.read_count = 0
        self._applied = dict.fromkeys(start.names, 0)
        self._leaders: dict[int, str] = {}
        self._led: dict[str, tuple[int, int]] = {}
        self._made: dict[tuple[int, int], tuple[Entry, int | None]] = {}
        self._reads: list[int] = []
        super().__init__(start, rng, settings, delay_s=delay_s)

    def restart(self, name: str) -> None:
        """Begin anew: the state machine holds what the last snapshot does."""
        self._applied[name] = self._disks[name].snapshot.index
        self._led.pop(name, None)
        super().restart(name)

    def read(self, name: str, *, by_lease: bool) -> None:
        """Ask a member for a read that must see all that is committed by now."""
        self._reads.append(len(self.committed))
        self.ask(name, Read(len(self._reads) - 1, by_lease))

    def send(self, start: str, end: str, message: Message) -> None:
        """Send, now and then twice or late."""
        super().send(start, end, message)
        if self.chaos_ratio and self.rng.random() < self.chaos_ratio:
            usual_s, self.delay_s = self.delay_s, (0.0, 3 * self._settings.election_timeout_s)
            super().send(start, end, message)
            self.delay_s = usual_s

    def carry_out(self, name: str, actions: tuple[Action, ...]) -> None:
        """Do what a member wants, all or only the first part of it, and check it."""
        self.step_count += 1
        is_crash = self.crash_ratio and self.rng.random() < self.crash_ratio
        if is_crash:
            actions = actions[: self.rng.randint(0, len(actions))]
        super().carry_out(name, actions)
        for action in actions:
            if isinstance(action, Persist):
                self._check_log(name, action)
            elif isinstance(action, Apply):
                self._check_applied(name, action)
            elif isinstance(action, Restore):
                self._applied[name] = action.snapshot.index
                assert action.snapshot.state == b"%d" % action.snapshot.index
            elif isinstance(action, Readable):
                self.read_count += len(action.reads)
                assert all(self._reads[key] <= self._applied[name] for key in action.reads), "stale read"
        if is_crash:
            self.crash(name)
            if self.rng.random() < 0.5:
                self.restart(name)
        elif self.machines[name].role is Role.LEADER:
            self._check_leader(name)

    def _check_log(self, name: str, persist: Persist) -> None:
        """Log matching: whoever holds an entry of this index and term holds the same before it."""
        if not persist.entries:
            return
        first_index = persist.entries[0].index
        if self.machines[name].role is Role.LEADER and name in self._led:
            term, last_index = self._led[name]
            assert term != persist.term or first_index > last_index, "a leader replaced its own entries"
        term_before = self._disks[name].term_at(first_index - 1)
        for entry in persist.entries:
            made = (entry, term_before)
            assert self._made.setdefault((entry.index, entry.term), made) == made, "logs do not match"
            term_before = entry.term

    def _check_applied(self, name: str, apply: Apply) -> None:
        """State machine safety: all apply the same entry at the same index."""
        for entry in apply.entries:
            assert entry.index == self._applied[name] + 1
            self._applied[name] = entry.index
            if entry.index > len(self.committed):
                self.committed.append((entry, self.machines[name].term))
            assert self.committed[entry.index - 1][0] == entry, "two entries were committed at one index"

    def _check_leader(self, name: str) -> None:
        """Election safety; leader completeness: it has all that was committed in earlier terms."""
        term, state = self.machines[name].term, self._disks[name]
        if self._led.get(name, (0, 0))[0] != term:
            assert self._leaders.setdefault(term, name) == name, "two leaders in one term"
            index = len(self.committed)
            while index and self.committed[index - 1][1] >= term:
                index -= 1
            assert index <= state.snapshot.index or state.term_at(index) == self.committed[index - 1][0].term
        self._led[name] = (term, state.last_index)
