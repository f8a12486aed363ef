"""All that can happen to a cluster of three: each order of events, deduplicated by state.

Members come by the same states again and again, so what an event does to one is computed once and looked up from then
on. To make that fast, all things are numbers: places in the lists ``machines``, ``messages``, ``views`` and ``truths``.
"""

from collections.abc import Iterator
from itertools import combinations
from random import Random
from typing import Any, NamedTuple

from apps.cluster.engine.raft.leader import Leader
from apps.cluster.engine.raft.machine import Raft
from apps.cluster.engine.raft.protocol import (
    AppendReply,
    Apply,
    Entry,
    Event,
    LogSnapshot,
    Message,
    Persist,
    Propose,
    Role,
    Send,
    Settings,
    VoteReply,
)
from apps.cluster.engine.raft.replica import Replica
from apps.cluster.engine.raft.state import PersistentState
from apps.cluster.engine.values import Variant

NAMES = ("a", "b", "c")
AT_ONCE = Settings(election_timeout_s=0, heartbeat_s=0)  # a member may lose patience at any moment
MUTABLE = (Raft, Replica, Leader, PersistentState)
SHARED = {"_rng", "_settings", "_variant"}
# What may still happen is one number of four digits; a digit that went below 0 shows in OVERDRAWN.
TICK, COMMAND, CRASH, LOSS = 0x1, 0x10, 0x100, 0x1000
OVERDRAWN = 0x8888


News = tuple[tuple[Entry, ...], int, str | None]  # applied entries, the member's term, its name if it leads


class Step(NamedTuple):
    """What one event does to one member.

    Args:
        cost: what it takes of what may still happen.
        after: the member's next state; as part of a ``Move`` its next view.
        sent: (place of the receiver, message), in order.
        news: ``None``: it applied nothing and does not lead.
    """

    cost: int
    after: int
    sent: tuple[tuple[int, int], ...] = ()
    news: News | None = None


class View(NamedTuple):
    """One member's state, and the messages on their way to it from each member, in order."""

    state: int
    inbox: tuple[tuple[int, ...], ...]


class Truth(NamedTuple):
    """What was ever seen: who led which term; committed entries, each with the term in which that was first known."""

    leaders: tuple[tuple[int, str], ...] = ()
    committed: tuple[tuple[Entry, int], ...] = ()


World = tuple[int, int, int, int, int]  # three views, truth, what may still happen


class EveryOrder:
    """Walks through all states that three members can get into, and checks the five properties of the Raft paper.

    Args:
        ticks: how often members lose patience, or send heartbeats while they lead; ``a`` is the first to do so.
        commands: how many commands clients propose, each to any leader.
        crashes: how often members crash and start again, also in the middle of a step.
        losses: how many messages get lost. The others arrive in the order in which their sender sent them.
    """

    def __init__(self, variant: Variant, *, ticks: int, commands: int, crashes: int, losses: int) -> None:
        self.machines: list[Raft] = []
        self.messages: list[Message] = []
        self.views: list[View] = []
        self.truths: list[Truth] = []
        self._variant = variant
        self._numbers: dict[Any, int] = {}
        self._moves: dict[int, list[Step]] = {}
        self._steps: dict[tuple[int, Event | None], list[Step]] = {}
        self._received: dict[tuple[int, int, int], int] = {}
        self._learned: dict[Any, int] = {}
        self._checked: set[Any] = set()
        self._budget = ticks * TICK + commands * COMMAND + crashes * CRASH + losses * LOSS

    def run(self) -> int:
        """Return the number of states; raises AssertionError where a property does not hold."""
        fresh = [PersistentState(snapshot=LogSnapshot(members=NAMES)) for _ in NAMES]
        a, b, c = (
            self._view(self._state(self._begin(name, state)), ((),) * 3)
            for name, state in zip(NAMES, fresh, strict=True)
        )
        first = next(move for move in self._moves_of(a) if move.cost == TICK)
        start = self._after((a, b, c, self._number(self.truths, Truth()), self._budget), 0, first)
        seen, waiting = {start}, [start]
        while waiting:
            world = waiting.pop()
            for place in range(3):
                for move in self._moves_of(world[place]):
                    if not (world[4] - move.cost) & OVERDRAWN:
                        after = self._after(world, place, move)
                        if after not in seen:
                            self._check(after)
                            seen.add(after)
                            waiting.append(after)
        return len(seen)

    def _after(self, world: World, place: int, move: Step) -> World:
        """Return the world after a move of one member."""
        views = [*world[:3]]
        views[place] = move.after
        for to, message in move.sent:
            key = (views[to], place, message)
            if key not in self._received:
                self._received[key] = self._receive(*key)
            views[to] = self._received[key]
        truth = world[3] if move.news is None else self._learn(world[3], move.news)
        return (views[0], views[1], views[2], truth, world[4] - move.cost)

    def _moves_of(self, view: int) -> list[Step]:
        """Return all that can happen to a member with this view, as steps from view to view."""
        if view not in self._moves:
            state, inbox = self.views[view]
            moves = [(step, inbox) for step in (*self._steps_of(state, None, TICK), self._crash(state))]
            if self.machines[state].role is Role.LEADER:
                moves += [(step, inbox) for step in self._steps_of(state, Propose((b"x",)), COMMAND)]
            for place, queue in enumerate(inbox):
                if queue:
                    rest = (*inbox[:place], queue[1:], *inbox[place + 1 :])
                    steps = self._steps_of(state, self.messages[queue[0]], 0)
                    moves += [(step, rest) for step in (*steps, Step(LOSS, state))]
            found = [step._replace(after=self._view(step.after, rest)) for step, rest in moves]
            self._moves[view] = [move for move in found if move.after != view or move.sent]
        return self._moves[view]

    def _steps_of(self, state: int, event: Event | None, cost: int) -> list[Step]:
        """Return what an event, ``None``: a timeout, does, also when a crash cuts it short."""
        if (state, event) not in self._steps:
            self._steps[state, event] = [*self._try(state, event, cost)]
        return self._steps[state, event]

    def _try(self, state: int, event: Event | None, cost: int) -> Iterator[Step]:
        before, machine = self.machines[state], fork(self.machines[state], {})
        disk = fork(before._replica.state, {})
        actions = machine.tick(0) if event is None else machine.step(event, 0)
        sent: tuple[tuple[int, int], ...] = ()
        applied: tuple[Entry, ...] = ()
        for action in actions:
            if isinstance(action, Send):
                sent += ((NAMES.index(action.to), self._number(self.messages, action.message)),)
            elif isinstance(action, Persist):
                if sent:
                    yield Step(cost + CRASH, self._crash(state).after, sent)
                disk.save(action)
            elif isinstance(action, Apply):
                applied += action.entries
        assert disk == machine._replica.state, "something would be lost in a crash"
        leads = machine.role is Role.LEADER
        if leads and before.role is Role.LEADER and before.term == machine.term:
            old = before._replica.state.entries
            assert machine._replica.state.entries[: len(old)] == old, "leader append-only"
        news = (applied, machine.term, machine.name if leads else None) if leads or applied else None
        yield Step(cost, self._state(machine), sent, news)

    def _crash(self, state: int) -> Step:
        """Return what happens if a member crashes and starts again with what it had made durable."""
        machine = self.machines[state]
        return Step(CRASH, self._state(self._begin(machine.name, fork(machine._replica.state, {}))))

    def _begin(self, name: str, state: PersistentState) -> Raft:
        return Raft(name, state, 0, Random(0), self._variant, AT_ONCE)

    def _receive(self, view: int, source: int, message: int) -> int:
        """Return a member's view with one more message on its way to it."""
        state, inbox = self.views[view]
        return self._view(state, (*inbox[:source], (*inbox[source], message), *inbox[source + 1 :]))

    def _view(self, state: int, inbox: tuple[tuple[int, ...], ...]) -> int:
        """Return the number of a view, without messages that can do nothing any more."""
        queues = []
        for queue in inbox:
            while queue and self._is_spent(state, self.messages[queue[0]]):
                queue = queue[1:]
            queues.append(queue)
        return self._number(self.views, View(state, (*queues,)))

    def _is_spent(self, state: int, message: Message) -> bool:
        """Return whether an answer comes too late to do anything, now or later."""
        machine = self.machines[state]
        if message.term > machine.term or not isinstance(message, VoteReply | AppendReply):
            return False
        asked = Role.LEADER if isinstance(message, AppendReply) else Role.CANDIDATE
        if message.term == machine.term and (machine.role is asked or getattr(message, "is_pre", False)):
            return False
        (step,) = self._steps_of(state, message, 0)
        assert (step.after, step.sent) == (state, ()), "a late answer was counted"
        return True

    def _state(self, machine: Raft) -> int:
        return self._number(self.machines, machine, frozen(machine))

    def _number(self, known: list[Any], value: Any, key: Any = None) -> int:
        """Return the place of a value in a list; new ones are appended."""
        number = self._numbers.setdefault((id(known), key or value), len(known))
        if number == len(known):
            known.append(value)
        return number

    def _learn(self, truth: int, news: News) -> int:
        """Add to what was ever seen; election safety, state machine safety."""
        if (truth, news) not in self._learned:
            leaders, committed = self.truths[truth]
            applied, term, leader = news
            if leader is not None and (term, leader) not in leaders:
                assert term not in dict(leaders), "election safety"
                leaders = (*leaders, (term, leader))
            for entry in applied:
                if entry.index > len(committed):
                    committed = (*committed, (entry, term))
                assert committed[entry.index - 1][0] == entry, "state machine safety"
            self._learned[truth, news] = self._number(self.truths, Truth(leaders, committed))
        return self._learned[truth, news]

    def _check(self, world: World) -> None:
        """Check what must hold between members; what was checked before is looked up."""
        states = [self.views[view].state for view in world[:3]]
        for pair in combinations(states, 2):
            if pair not in self._checked:
                assert_logs_match(*(self.machines[state]._replica.state.entries for state in pair))
                self._checked.add(pair)
        for state in states:
            if (state, world[3], 0) not in self._checked:
                machine = self.machines[state]
                owed = [entry for entry, term in self.truths[world[3]].committed if term < machine.term]
                has_all = machine._replica.state.entries[: len(owed)] == owed
                assert has_all or machine.role is not Role.LEADER, "leader completeness"
                self._checked.add((state, world[3], 0))


def assert_logs_match(one: list[Entry], other: list[Entry]) -> None:
    """Check that two logs are equal up to the last index where their terms are."""
    same = [
        index for index, pair in enumerate(zip(one, other, strict=False), 1) if pair[0].term == pair[1].term
    ]
    assert not same or one[: same[-1]] == other[: same[-1]], "log matching"


def fork(value: Any, copies: dict[int, Any]) -> Any:
    """Return a copy of a machine that shares only what never changes."""
    if isinstance(value, MUTABLE):
        if id(value) not in copies:
            copies[id(value)] = copy = object.__new__(type(value))
            for name in attributes(value):
                setattr(copy, name, fork(getattr(value, name), copies))
        return copies[id(value)]
    return value.copy() if isinstance(value, list | dict | set) else value


def frozen(value: Any) -> Any:
    """Return what tells two states of a machine apart."""
    if isinstance(value, MUTABLE):
        skipped = SHARED | {"_replica"} if isinstance(value, Leader) else SHARED
        return tuple(frozen(getattr(value, name)) for name in attributes(value) if name not in skipped)
    if isinstance(value, dict):
        return tuple(sorted(value.items()))
    return tuple(value) if isinstance(value, list) else frozenset(value) if isinstance(value, set) else value


def attributes(value: Any) -> tuple[str, ...]:
    """Return the names of an object's attributes, in one order."""
    return tuple(getattr(value, "__slots__", None) or vars(value))
