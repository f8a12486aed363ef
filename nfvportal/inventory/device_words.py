"""Devices in words: what each should do, what it does, why they differ, and what somebody can do about it."""

import json
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final, NamedTuple

from django.utils import timezone

from nfvportal.accounts.sealing import without_secrets
from nfvportal.desired import Spec, Words, spec_summary
from nfvportal.inventory.answers import Answer, AnswerWord, answers_of
from nfvportal.inventory.models import Device, DeviceStatus, Interface, Link
from nfvportal.inventory.selectors import links_of

LATE_AFTER: Final = timedelta(minutes=2)  # the first start of a role may compile for a minute
SPEC_SHOWN: Final = 20_000  # characters: a gateway of hundreds of site pairs has megabytes


class Condition(NamedTuple):
    """How a device is: its chip, whether somebody must do something, and a sentence."""

    chip: str
    needs_somebody: bool
    sentence: str


# TABLE: conditions of devices, in the order of the list.
CONDITIONS: dict[str, Condition] = {
    "offline": Condition(
        "offline",
        True,
        "Its agent is silent: look whether it runs and reaches the portal. The device goes on as it was last told.",
    ),
    "refused": Condition("failed", True, "It refuses what it should do as {role}: {reason}"),
    "incomplete": Condition("warning", True, "The portal cannot say what it should do as {role}: {reason}"),
    "late": Condition("warning", True, "It was told what to do as {role}, and has not answered."),
    "never connected": Condition("warning", True, "Its agent has never connected: start it on the device."),
    "waiting": Condition("connecting", False, "It is about to do what it should as {role}."),
    "online": Condition("online", False, "It does what it should."),
    "no role": Condition("unknown", False, "It has no role, so the portal asks nothing of it."),
}
ANSWERS: dict[AnswerWord, str] = {
    AnswerWord.REFUSED: "refused",
    AnswerWord.INCOMPLETE: "incomplete",
    AnswerWord.WAITING: "waiting",
    AnswerWord.SILENT: "never connected",
}


@dataclass(frozen=True, slots=True)
class DeviceLine:
    """A device in one line; ``name`` is that of its condition."""

    device: Device
    name: str
    chip: str
    needs_somebody: bool
    sentence: str


def device_lines(devices: Iterable[Device]) -> list[DeviceLine]:
    """Return devices in words, those that need somebody first. Two queries."""
    rows, now = list(devices), timezone.now()
    answers: dict[str, list[Answer]] = {}
    for answer in answers_of(device.pk for device in rows):
        answers.setdefault(answer.device, []).append(answer)
    order = list(CONDITIONS)
    lines = [_line(device, answers.get(device.name, []), now) for device in rows]
    return sorted(lines, key=lambda line: (order.index(line.name), line.device.name))


def _line(device: Device, answers: Sequence[Answer], now: datetime) -> DeviceLine:
    order = list(CONDITIONS)
    found = [(_condition(answer, now), answer) for answer in answers if not answer.is_applied]
    name, answer = min(found, key=lambda one: order.index(one[0]), default=("online", None))
    if not device.roles and not found:
        name = "no role"
    elif device.status == DeviceStatus.OFFLINE:
        name = "offline"
    elif device.status == DeviceStatus.UNKNOWN and answer is None:
        name = "never connected"
    condition = CONDITIONS[name]
    told = {"role": answer.role, "reason": answer.reason} if answer else {}
    return DeviceLine(
        device, name, condition.chip, condition.needs_somebody, condition.sentence.format(**told)
    )


def _condition(answer: Answer, now: datetime) -> str:
    is_late = answer.word == AnswerWord.WAITING and answer.since and now - answer.since > LATE_AFTER
    return "late" if is_late else ANSWERS[answer.word]


def lines_verdict(lines: Sequence[DeviceLine]) -> str:
    """Return all devices in one sentence."""
    counts = Counter(line.name for line in lines if line.needs_somebody)
    if not counts:
        return "No device needs anybody."
    named = ", ".join(f"{count} {name}" for name, count in counts.items())
    return f"{counts.total()} of {len(lines)} devices need somebody: {named}."


class Doing(NamedTuple):
    """What a device does in a role, and what somebody can do about it."""

    chip: str
    words: str
    advice: str


# TABLE: an answer in words; a time follows them.
DOINGS: dict[AnswerWord, Doing] = {
    AnswerWord.APPLIED: Doing("ok", "Applied at", ""),
    AnswerWord.REFUSED: Doing(
        "failed", "Refused at", "Mend that. The device tries again by itself, twice a minute."
    ),
    AnswerWord.WAITING: Doing(
        "connecting", "Not answered since", "Wait a minute; then look into the agent's log on the device."
    ),
    AnswerWord.SILENT: Doing(
        "offline",
        "Not answered since",
        "Start its agent; until then the device goes on as it was last told.",
    ),
    AnswerWord.INCOMPLETE: Doing(
        "warning",
        "Goes on with what it was told at",
        "Complete the inventory; the device hears of it at once.",
    ),
}


@dataclass(frozen=True, slots=True)
class RoleLine:
    """A role of a device; without an answer there is nothing to do in it."""

    role: str
    words: Words
    answer: Answer | None
    doing: Doing | None
    spec: str


def role_lines(device: Device) -> list[RoleLine]:
    """Return what a device should do and does, by role. Three queries, and those of the roles' words."""
    answers = {answer.role: answer for answer in answers_of([device.pk])}
    specs = {state.role: state.spec for state in device.desired_states.all()}
    return [
        _role_line(device, role, specs.get(role), answers.get(role))
        for role in sorted({*device.roles, *answers})
    ]


def _role_line(device: Device, role: str, spec: Spec | None, answer: Answer | None) -> RoleLine:
    if role not in device.roles:
        words = Words("Nothing any more: the device has lost this role")
    elif spec is None and answer and answer.word == AnswerWord.INCOMPLETE:
        words = Words("The portal cannot say yet")
    else:
        words = spec_summary(role, device, spec)
    text = "" if spec is None else json.dumps(without_secrets(spec), indent=2, ensure_ascii=False)
    if len(text) > SPEC_SHOWN:
        text = f"{text[:SPEC_SHOWN]}\n… and {len(text) - SPEC_SHOWN} characters more"
    return RoleLine(role, words, answer, DOINGS[answer.word] if answer else None, text)


@dataclass(frozen=True, slots=True)
class Wire:
    """An interface, and a link of it with its other end; ``None`` where there is none."""

    interface: Interface
    link: Link | None = None
    far: Interface | None = None


def wires_of(device: Device) -> list[Wire]:
    """Return a device's interfaces with their links. Three queries."""
    interfaces = list(device.interfaces.all())
    wires: dict[int, list[Wire]] = {row.pk: [] for row in interfaces}
    for link in links_of(device.pk):
        near, far = (link.a, link.b) if link.a.device_id == device.pk else (link.b, link.a)
        wires[near.pk].append(Wire(near, link, far))
    return [wire for row in interfaces for wire in wires[row.pk] or [Wire(row)]]
