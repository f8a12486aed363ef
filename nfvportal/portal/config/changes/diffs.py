"""Change records as people read them: only what differs, with the labels and units of the forms."""

from difflib import SequenceMatcher
from functools import cache
from typing import Any, Final, NamedTuple

from rest_framework.serializers import ChoiceField, DictField

from nfvportal.common.inputs.values import format_rate
from nfvportal.portal.config.changes.fields import label_of, unit_of, words_of
from nfvportal.portal.config.masks import masks_replaced
from nfvportal.portal.config.models import ChangeRecord
from nfvportal.portal.config.section import Section, section_named

MAX_SHOWN: Final = 200
_VERBS: Final = {
    "create": "Add",
    "update": "Change",
    "delete": "Delete",
    "revoke": "Revoke the token of",
    "deploy": "Deploy",
    "rollback": "Roll back",
    "undeploy": "Undeploy",
}


class Line(NamedTuple):
    """One field: the values or list items that go, and those that come."""

    label: str
    removed: list[str]
    added: list[str]


class Diff(NamedTuple):
    """One object."""

    title: str
    lines: list[Line]


class Differ:
    """Turns records into diffs."""

    def __init__(self) -> None:
        self._section = cache(lambda name: section_named(name, None))

    def __call__(self, record: ChangeRecord) -> Diff:
        """Return the diff. That of a new or deleted object leaves out its empty fields."""
        section, lines = self._section(record.section), []
        before, after = masks_replaced(record.before), masks_replaced(record.after)
        for name in dict.fromkeys([*section.fields, *before, *after]):
            if before.get(name) or after.get(name) or (name in before and name in after):
                old, new = (
                    _texts(section, name, each[name]) if name in each else [] for each in (before, after)
                )
                if old and new and old != new and isinstance(after[name], list):
                    old, new = _list_changes(old, new)
                lines.append(Line(label_of(section, name), old, new))
        return Diff(f"{_VERBS[record.action]} {section.noun} {record}", lines)


def value_text(section: Section, name: str, value: Any) -> str:
    """Return a field's value on one line."""
    if isinstance(value, list):
        return ", ".join(_texts(section, name, value))
    if isinstance(value, dict):
        is_typed = isinstance(section.fields.get(name), DictField)
        return "; ".join(
            f"{key if is_typed else words_of(key)} {value_text(section, key, each)}"
            for key, each in value.items()
            if each not in (None, "", [], {})
        )
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, int) and name.endswith("_bps"):
        return format_rate(value)
    if isinstance(value, int | float):
        return f"{value * (100 if name.endswith('_ratio') else 1):.12g} {unit_of(name)}".strip()
    field = section.fields.get(name)
    return str((field.choices.get(value, value) if isinstance(field, ChoiceField) else value) or "")


def _texts(section: Section, name: str, value: Any) -> list[str]:
    items = value if isinstance(value, list) else [value]
    return section.item_lines(name, items) or [value_text(section, name, each) or "(empty)" for each in items]


def _list_changes(old: list[str], new: list[str]) -> tuple[list[str], list[str]]:
    """Return the items that go and come. One that only moves has its position."""
    changes = [
        each for each in SequenceMatcher(None, old, new, autojunk=False).get_opcodes() if each[0] != "equal"
    ]

    def text(items: list[str], at: int) -> str:
        return f"{items[at]} (position {at + 1})" if items[at] in old and items[at] in new else items[at]

    return (
        [text(old, at) for _, start, end, _, _ in changes for at in range(start, end)],
        [text(new, at) for _, _, _, start, end in changes for at in range(start, end)],
    )
