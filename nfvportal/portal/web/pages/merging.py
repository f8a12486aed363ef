"""Merges a submitted form with what others have saved since it was opened."""

from collections.abc import Mapping, Sequence
from typing import Any

from django import forms
from django.http import QueryDict

from nfvportal.portal.web.pages.widgets import RowsWidget, SecretField


def merge_input(
    form: forms.BaseForm, data: QueryDict, seen: Mapping[str, Any], stored: Mapping[str, Any]
) -> None:
    """Give ``data``, which the form is bound to, the stored value of each field that its user has left alone.

    A field that both have changed gets an error. If it is a list, it then shows the changes of both.
    """
    conflicts = {}
    for name, field in form.fields.items():
        before, typed = seen.get(name, field.initial), form[name].data
        if name not in stored or (now := stored[name]) == before or field.disabled:
            continue
        if not field.has_changed(before, typed):
            _write(data, name, field, now)
        elif not field.has_changed(now, typed):
            continue
        elif isinstance(now, list | dict) and (merged := _merged(field, before, typed, now)) is not None:
            _write(data, name, field, merged)
            conflicts[name] = (
                "Someone else has changed this meanwhile. It now has their changes and yours: check it."
            )
        else:
            value = "" if isinstance(field, SecretField) else f" to “{_text(field.prepare_value(now))}”"
            conflicts[name] = f"Someone else has changed this{value} meanwhile. Save again to overwrite that."
    for name, message in conflicts.items():
        form.add_error(name, message)


def merged_list(base: Sequence[Any], ours: Sequence[Any], theirs: Sequence[Any]) -> list[Any]:
    """Return our list without what they removed, and with what they added after its predecessor.

    >>> "".join(merged_list("abc", "abcx", "ayc"))
    'aycx'
    """
    merged, position = [each for each in ours if each in theirs or each not in base], 0
    for each in theirs:
        if each not in merged and each not in base:
            merged.insert(position, each)
        if each in merged:
            position = merged.index(each) + 1
    return merged


def _merged(field: forms.Field, before: Any, typed: Any, now: Any) -> list[Any] | None:
    if isinstance(field.widget, RowsWidget):
        base, ours, theirs = map(field.prepare_value, (before, typed, now))
    else:
        try:
            base, ours, theirs = before or [], field.clean(typed), now
        except forms.ValidationError:
            return None
    if not all(isinstance(each, list) for each in (base, ours, theirs)):
        return None
    is_reordered = [each for each in theirs if each in base] != [each for each in base if each in theirs]
    return merged_list(base, theirs, ours) if is_reordered else merged_list(base, ours, theirs)


def _write(data: QueryDict, name: str, field: forms.Field, value: Any) -> None:
    shown = field.prepare_value(value)
    if isinstance(field.widget, RowsWidget):
        for at in range(len(field.widget.inputs)):
            data.setlist(f"{name}-{at}", [*("".join(cells[at : at + 1]) for cells in shown), ""])
    else:
        data.setlist(name, list(map(_text, shown if isinstance(shown, list) else [shown])))


def _text(value: object) -> str:
    return "" if value is None else str(value)
