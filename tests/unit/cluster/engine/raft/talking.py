"""Members that talk without a network: each message arrives at once, unless the test loses it."""

from collections.abc import Callable, Iterable, Sequence
from random import Random

from apps.cluster.engine.raft.machine import Raft
from apps.cluster.engine.raft.protocol import Action, Entry, LogSnapshot, Message, Send, Settings
from apps.cluster.engine.raft.state import PersistentState
from apps.cluster.engine.values import Variant
from tests.unit.cluster.engine.worlds import VANILLA

Members = dict[str, Raft]


def begin(
    name: str,
    members: Sequence[str],
    terms: Iterable[int] = (),
    *,
    term: int | None = None,
    variant: Variant = VANILLA,
    settings: Settings = Settings(),
) -> Raft:
    """Return a member whose log holds entries of these terms, in their last term unless another is given."""
    entries = [Entry(index, made_in, b"%d.%d" % (index, made_in)) for index, made_in in enumerate(terms, 1)]
    last_term = entries[-1].term if entries else 0
    state = PersistentState(
        last_term if term is None else term, None, LogSnapshot(members=tuple(members)), entries
    )
    return Raft(name, state, 0.0, Random(0), variant, settings)


def settle(
    members: Members,
    actions: Iterable[Action],
    now_s: float,
    is_lost: Callable[[str, Message], bool] = lambda to, message: False,
) -> list[Action]:
    """Deliver what is sent until nobody says more, and return all that was done, in order."""
    done = [*actions]
    for action in done:  # grows while it is read
        if isinstance(action, Send) and action.to in members and not is_lost(action.to, action.message):
            done += members[action.to].step(action.message, now_s)
    return done


def elect(members: Members, name: str, now_s: float) -> list[Action]:
    """Let a member lose patience, and all talk until nobody says more."""
    return settle(members, members[name].tick(now_s), now_s)


def terms_of(member: Raft) -> list[int]:
    """Return the terms of a member's entries."""
    return [entry.term for entry in member._replica.state.entries]
