"""What devices say of what they shall do: one answer per device and role, for every page and whoever waits."""

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum
from typing import Final, NamedTuple

from nfvportal.common import wire
from nfvportal.portal.base.bulk_sql import among
from nfvportal.portal.inventory.held import HELD
from nfvportal.portal.inventory.models import DesiredState, DeviceMark, DeviceStatus


class AnswerWord(StrEnum):
    """How far a device is in one role.

    ``waiting``: it will hear of the newest spec, or is at it. ``incomplete``: the portal cannot say what it shall do;
    the spec before stays in force.
    """

    APPLIED = "applied"
    REFUSED = "refused"
    WAITING = "waiting"
    SILENT = "silent"
    INCOMPLETE = "incomplete"


# The names that the REST field ``apply_state`` uses.
APPLY_STATES: Final = {
    AnswerWord.APPLIED: "applied",
    AnswerWord.REFUSED: "failed",
    AnswerWord.WAITING: "applying",
    AnswerWord.SILENT: "offline",
    AnswerWord.INCOMPLETE: "incomplete",
}


@dataclass(frozen=True, slots=True)
class Answer:
    """What a device says of one role.

    Args:
        reason: why, in words; empty when all is well.
        since: since when; ``None`` for a device whose agent was never seen.
        revision: of the spec that counts now; 0 when there is none yet.
        is_withdrawn: the device shall do nothing in this role, and undo what it did.
        applied_revision, applied_ok, applied_error, applied_at: the agent's last report, of whichever revision.
        is_converged: the agent applied the newest spec, even if it is offline now.
    """

    device: str
    role: str
    word: AnswerWord
    reason: str
    since: datetime | None
    revision: int
    is_withdrawn: bool = False
    applied_revision: int | None = None
    applied_ok: bool | None = None
    applied_error: str = ""
    applied_at: datetime | None = None
    is_converged: bool = False

    @property
    def apply_state(self) -> str:
        """The standard name of ``word``."""
        return APPLY_STATES[self.word]

    @property
    def label(self) -> str:
        """What pages call its state."""
        if self.is_rolled_back:
            return "rolled back"
        return "held" if self.is_held else self.apply_state

    @property
    def is_rolled_back(self) -> bool:
        """Whether the device reverted the newest spec to reach the portal again."""
        return self.word == AnswerWord.REFUSED and self.reason.startswith(wire.ROLLED_BACK)

    @property
    def is_held(self) -> bool:
        """Whether a newer spec waits for an update of the agent."""
        return self.word == AnswerWord.INCOMPLETE and self.reason.endswith(HELD)

    @property
    def is_applied(self) -> bool:
        """Whether the device does what it shall do now."""
        return self.word == AnswerWord.APPLIED


class _State(NamedTuple):
    """A desired state and its device. Thousands of model instances would take several times as long."""

    device_id: int
    role: str
    revision: int
    size_bytes: int
    problem: str
    changed_at: datetime | None
    applied_revision: int | None
    applied_ok: bool | None
    applied_error: str
    applied_at: datetime | None
    device: str
    status: str
    status_since: datetime | None


_OF_DEVICE: Final = ("device__name", "device__status", "device__status_since")


def answers_of(device_ids: Iterable[int], roles: Iterable[str] = ()) -> list[Answer]:
    """Return the answers of some devices, by name and role. Two queries.

    Withdrawn roles are named until the device has carried that out.

    Args:
        roles: only these; all when empty.
    """
    wanted = among(device_ids)
    states = DesiredState.objects.filter(device__in=wanted).order_by("device__name", "role")
    if roles := list(roles):
        states = states.filter(role__in=roles)
    marked = set(DeviceMark.objects.filter(device_id__in=wanted).values_list("device_id", flat=True))
    rows = map(_State._make, states.values_list(*_State._fields[:-3], *_OF_DEVICE))
    answers = [_answer(state, state.device_id in marked) for state in rows]
    return [answer for answer in answers if not (answer.is_withdrawn and answer.is_applied)]


def _answer(state: _State, is_marked: bool) -> Answer:
    word, reason, since = _word(state, is_marked)
    is_withdrawn = state.revision > 0 and not state.size_bytes
    is_in_force = state.applied_revision == state.revision and bool(state.applied_ok)
    return Answer(
        state.device,
        state.role,
        word,
        reason,
        since,
        state.revision,
        is_withdrawn,
        applied_revision=state.applied_revision,
        applied_ok=state.applied_ok,
        applied_error=state.applied_error,
        applied_at=state.applied_at,
        is_converged=is_in_force and not is_marked and not state.problem,
    )


def _word(state: _State, is_marked: bool) -> tuple[AnswerWord, str, datetime | None]:
    if state.problem:
        return AnswerWord.INCOMPLETE, state.problem, state.changed_at
    is_answered = state.applied_revision == state.revision and not is_marked
    if is_answered and state.applied_ok is False:
        return AnswerWord.REFUSED, state.applied_error, state.applied_at
    if state.status != DeviceStatus.ONLINE:
        was_seen = state.status == DeviceStatus.OFFLINE
        reason = "its agent is offline" if was_seen else "its agent never connected"
        return AnswerWord.SILENT, reason, state.status_since if was_seen else None
    if is_answered and state.applied_ok:
        return AnswerWord.APPLIED, "", state.applied_at
    return AnswerWord.WAITING, "", (is_answered and state.status_since) or state.changed_at
