"""What the device pages show: each device's state, and per role its desired state and how far it is applied."""

import json
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, Final, NamedTuple

from django.db.models import Q
from django.utils import timezone

from nfvportal.portal.accounts.fields import LostSecret
from nfvportal.portal.accounts.sealing import without_secrets
from nfvportal.portal.inventory.answers import Answer, AnswerWord, answers_of
from nfvportal.portal.inventory.desired import Spec, Words, spec_summary
from nfvportal.portal.inventory.held import is_held
from nfvportal.portal.inventory.models import Device, DeviceStatus, Interface, Link
from nfvportal.portal.inventory.selectors import link_list

LINKS_SHOWN: Final = 25

LATE_AFTER: Final = timedelta(minutes=2)  # the first start of a role may compile for a minute
SPEC_SHOWN: Final = 20_000  # characters: a gateway of hundreds of site pairs has megabytes
ITEMS_SHOWN: Final = 50


class Condition(NamedTuple):
    """A state of a device: its badge, whether an operator must act, and a diagnosis."""

    chip: str
    needs_attention: bool
    detail: str


# TABLE: states of devices, worst first.
CONDITIONS: dict[str, Condition] = {
    "offline": Condition(
        "offline", True, "The agent is unreachable. The device keeps its last configuration."
    ),
    "rolled back": Condition("failed", True, "{role}: {reason}"),
    "failed": Condition("failed", True, "Could not apply {role}: {reason}"),
    "incomplete": Condition("warning", True, "Cannot compute the desired state of {role}: {reason}"),
    "held": Condition("warning", True, "The agent is too old. Changes wait until it is updated."),
    "no response": Condition("warning", True, "The agent has not acknowledged the desired state of {role}."),
    "never connected": Condition("warning", True, "Run the enrolment command on the device."),
    "applying": Condition("connecting", False, "Applying {role}."),
    "online": Condition("online", False, ""),
    "no role": Condition("idle", False, ""),
}
RANKS: Final = {name: rank for rank, name in enumerate(CONDITIONS)}
ANSWERS: dict[AnswerWord, str] = {
    AnswerWord.REFUSED: "failed",
    AnswerWord.INCOMPLETE: "incomplete",
    AnswerWord.WAITING: "applying",
    AnswerWord.SILENT: "never connected",
}


@dataclass(frozen=True, slots=True)
class DeviceLine:
    """A device in one line; ``name`` is that of its condition."""

    device: Any  # a ``Device``, or a row with its key, name, status and roles
    name: str
    chip: str
    needs_attention: bool
    detail: str


def device_lines(devices: Iterable[Any]) -> list[DeviceLine]:
    """Return the state of each device, worst first. Two queries."""
    rows, now = list(devices), timezone.now()
    answers: dict[str, list[Answer]] = {}
    for answer in answers_of(device.pk for device in rows):
        answers.setdefault(answer.device, []).append(answer)
    lines = [_line(device, answers.get(device.name, []), now) for device in rows]
    return sorted(lines, key=lambda line: (RANKS[line.name], line.device.name))


def _line(device: Device, answers: Sequence[Answer], now: datetime) -> DeviceLine:
    found = [(_condition(answer, now), answer) for answer in answers if not answer.is_applied]
    name, answer = min(found, key=lambda one: RANKS[one[0]], default=("online", None))
    if not device.roles and not found:
        name = "no role"
    elif device.status == DeviceStatus.OFFLINE:
        name = "offline"
    elif device.status == DeviceStatus.UNKNOWN and answer is None:
        name = "never connected"
    condition = CONDITIONS[name]
    values = {"role": answer.role, "reason": answer.reason} if answer else {}
    return DeviceLine(
        device, name, condition.chip, condition.needs_attention, condition.detail.format(**values)
    )


def _condition(answer: Answer, now: datetime) -> str:
    if answer.is_rolled_back:
        return "rolled back"
    if answer.is_held:
        return "held"
    is_late = answer.word == AnswerWord.WAITING and answer.since and now - answer.since > LATE_AFTER
    return "no response" if is_late else ANSWERS[answer.word]


class RoleStatus(NamedTuple):
    """How a role's ``apply_state`` is shown: its badge, the label of its time, and the next step."""

    chip: str
    time_label: str
    advice: str


# TABLE
ROLE_STATUSES: dict[AnswerWord, RoleStatus] = {
    AnswerWord.APPLIED: RoleStatus("ok", "Applied", ""),
    AnswerWord.REFUSED: RoleStatus(
        "failed", "Failed", "Fix the cause. The agent retries at least every 30 s."
    ),
    AnswerWord.WAITING: RoleStatus(
        "connecting", "Pending since", "If this takes over two minutes, check the agent's log on the device."
    ),
    AnswerWord.SILENT: RoleStatus(
        "offline", "Offline since", "Check that the agent is running and can reach the portal."
    ),
    AnswerWord.INCOMPLETE: RoleStatus(
        "warning",
        "Last changed",
        "Complete the inventory. Until then the previous desired state stays in effect.",
    ),
}
ROLLED_BACK: Final = RoleStatus("failed", "Reported", "Correct the change, or fix the network and retry.")
HELD: Final = RoleStatus("warning", "Last changed", "Update the agent under Devices.")


@dataclass(frozen=True, slots=True)
class RoleLine:
    """A role of a device; without an answer there is nothing to do in it."""

    role: str
    words: Words
    answer: Answer | None
    status: RoleStatus | None
    spec: str

    @property
    def pages(self) -> list[tuple[str, str]]:
        """The first of the objects that it serves, each with its page."""
        return list(self.words.pages.items())[:ITEMS_SHOWN]


def role_lines(device: Device) -> list[RoleLine]:
    """Return each role's desired state and status. Three queries, plus those of the roles' summaries."""
    answers = {answer.role: answer for answer in answers_of([device.pk])}
    states = device.desired_states.all()
    specs = {state.role: state.spec for state in states if not isinstance(state.spec, LostSecret)}
    return [
        _role_line(device, role, specs.get(role), answers.get(role))
        for role in sorted({*device.all_roles, *answers})
    ]


def _role_line(device: Device, role: str, spec: Spec | None, answer: Answer | None) -> RoleLine:
    if role not in device.all_roles:
        words = Words("Role removed; its configuration is being reverted")
    elif spec is not None and is_held(device.agent_version):  # it may have the form of an earlier release
        words = Words("Kept until the agent is updated")
    elif spec is None and answer and answer.word == AnswerWord.INCOMPLETE:
        words = Words("Not computed yet")
    else:
        words = spec_summary(role, principal := device.principal(role), spec)
        if principal != device:
            capacity = "Active in place of" if device.has_taken_over else "As the standby of"
            words = Words(f"{capacity} {principal}: {words.text}", words.pages)
    text = "" if spec is None else _spec_text(spec)
    if answer and answer.is_rolled_back:
        return RoleLine(role, words, answer, ROLLED_BACK, text)
    if answer and answer.is_held:
        return RoleLine(role, words, answer, HELD, text)
    return RoleLine(role, words, answer, ROLE_STATUSES[answer.word] if answer else None, text)


def _spec_text(spec: Spec) -> str:
    short = {
        name: [*value[:ITEMS_SHOWN], f"… and {len(value) - ITEMS_SHOWN} more"]
        if isinstance(value, list) and len(value) > ITEMS_SHOWN
        else value
        for name, value in spec.items()
    }
    text = json.dumps(without_secrets(short), indent=2, ensure_ascii=False)
    return f"{text[:SPEC_SHOWN]}\n… and more" if len(text) > SPEC_SHOWN else text


@dataclass(frozen=True, slots=True)
class Wire:
    """An interface, and a link of it with its other end; ``None`` where there is none."""

    interface: Interface
    link: Link | None = None
    far: Interface | None = None
    more_count: int = 0  # of links that are not shown


def wires_of(device: Device) -> list[Wire]:
    """Return a device's interfaces with up to ``LINKS_SHOWN`` links each. Three queries."""
    interfaces = list(device.interfaces.all())
    wires: dict[int, list[Wire]] = {row.pk: [] for row in interfaces}
    links = link_list().filter(Q(a__in=list(wires)) | Q(b__in=list(wires)))
    shown = {pk: list[int]() for pk in wires}
    for pk, a, b in links.values_list("pk", "a", "b"):
        shown[a if a in shown else b].append(pk)
    for link in links.filter(pk__in=[pk for each in shown.values() for pk in each[:LINKS_SHOWN]]):
        near, far = (link.a, link.b) if link.a.device_id == device.pk else (link.b, link.a)
        wires[near.pk].append(Wire(near, link, far))
    for row in (each for each in interfaces if len(shown[each.pk]) > LINKS_SHOWN):
        wires[row.pk].append(Wire(row, more_count=len(shown[row.pk]) - LINKS_SHOWN))
    return [wire for row in interfaces for wire in wires[row.pk] or [Wire(row)]]
