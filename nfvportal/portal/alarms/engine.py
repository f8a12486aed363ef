"""When a cause is an alarm: a machine without a clock.

A cause is told by messages ``(at_s, lasts)``. They may come late and out of order: those of the last ten minutes are
kept as they came and are read anew, in order, with each new one; older ones are folded into one ``Course``.

| the cause | the alarm |
|---|---|
| begins | opens after ``opens_after_s``, when the cause lasts that long |
| begins for the n-th time within an hour (``flaps``) | opens at once |
| ends | closes after ``closes_after_s``; when it flapped, not before it was quiet for an hour / ``flaps`` |
| begins again before that | stays open |
| begins again after an hour of quiet | is counted from one again |
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from functools import reduce
from math import inf
from typing import Final

from nfvportal.plugins import AlarmKind

WINDOW_S: Final = 3600.0
LATE_S: Final = 600.0
MAX_MESSAGES: Final = 200
Message = tuple[float, bool]


@dataclass(frozen=True, slots=True)
class Course:
    """What became of a cause so far. All times are epoch seconds.

    Args:
        count: how often it began since it was last quiet for an hour.
        begins_s: its newest beginnings, ascending, at most as many as make it flap, at least one.
        ended_s: when it ended; infinity while it lasts.
        opens_s: from when on it is an alarm, if it lasts until then.
    """

    count: int = 0
    begins_s: tuple[float, ...] = ()
    ended_s: float = 0.0
    opens_s: float = 0.0

    def closes_s(self, kind: AlarmKind) -> float:
        """Return when the alarm closes: infinity while the cause lasts, 0 when it was too short to be an alarm."""
        if self.ended_s <= self.opens_s:
            return 0.0
        quiet_s = (
            max(kind.closes_after_s, WINDOW_S / kind.flaps)
            if self._is_flapping(kind)
            else kind.closes_after_s
        )
        return self.ended_s + quiet_s

    def _is_flapping(self, kind: AlarmKind) -> bool:
        return 0 < kind.flaps <= len(self.begins_s) and self.begins_s[-1] - self.begins_s[0] < WINDOW_S

    def after(self, message: Message, kind: AlarmKind) -> "Course":
        """Return the course after its next message, which is not older than those before."""
        at_s, lasts = message
        if not lasts:
            return replace(self, ended_s=min(self.ended_s, at_s))
        if at_s < self.ended_s:
            return replace(self, ended_s=max(self.ended_s, at_s + kind.silence_s))
        begun = Course(
            count=1 if at_s >= self.ended_s + WINDOW_S else self.count + 1,
            begins_s=(*self.begins_s, at_s)[-max(kind.flaps, 1) :],
            ended_s=at_s + kind.silence_s,
            opens_s=at_s + kind.opens_after_s,
        )
        if at_s < self.closes_s(kind):
            return replace(begun, opens_s=self.opens_s)
        return replace(begun, opens_s=at_s) if begun._is_flapping(kind) else begun


@dataclass(frozen=True, slots=True)
class Memory:
    """All that is kept of a cause: its course, and the messages that a late one may still come between."""

    course: Course = Course()
    messages: tuple[Message, ...] = ()


@dataclass(frozen=True, slots=True)
class Verdict:
    """What is to be said of a cause now.

    Args:
        is_open: whether it is an alarm.
        lasts: whether the cause itself lasts.
        count: how often it began since it was last quiet for an hour.
        began_s: when it last began; 0: never.
        due_s: when the verdict changes by itself; infinity: not without news.
    """

    is_open: bool
    lasts: bool
    count: int
    began_s: float
    due_s: float


def remember(memory: Memory, message: Message, now_s: float, kind: AlarmKind) -> Memory:
    """Return the memory with one more message.

    Clocks of devices say anything: what is not of the last ten minutes counts as of their nearer end.
    """
    at_s, lasts = message
    at_s = min(max(at_s, now_s - LATE_S), now_s)
    messages = sorted({*memory.messages, (at_s, lasts)})
    settled = sum(1 for heard_s, _ in messages if heard_s < now_s - LATE_S)
    settled = max(settled, len(messages) - MAX_MESSAGES)
    return Memory(_course(memory.course, messages[:settled], kind), tuple(messages[settled:]))


def judge(memory: Memory, now_s: float, kind: AlarmKind) -> Verdict:
    """Return what a cause is at ``now_s``, which is not before any of its messages."""
    course = _course(memory.course, memory.messages, kind)
    closes_s = course.closes_s(kind)
    turns_s = (course.opens_s if course.opens_s < closes_s else inf, closes_s, course.ended_s)
    return Verdict(
        is_open=course.opens_s <= now_s < closes_s,
        lasts=now_s < course.ended_s,
        count=course.count,
        began_s=course.begins_s[-1] if course.begins_s else 0.0,
        due_s=min((at_s for at_s in turns_s if at_s > now_s), default=inf),
    )


def _course(course: Course, messages: Iterable[Message], kind: AlarmKind) -> Course:
    return reduce(lambda before, message: before.after(message, kind), messages, course)
