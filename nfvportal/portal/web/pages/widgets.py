"""Form fields for settings. They give input its shape; the serializers parse and validate it."""

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import zip_longest
from typing import Any

from django import forms
from django.forms.utils import flatatt
from django.template.loader import render_to_string
from django.utils.html import format_html, format_html_join
from django.utils.safestring import SafeString

from nfvportal.common.inputs.notations import list_items
from nfvportal.common.inputs.values import split_list

Cells = Sequence[str]


class TextField(forms.CharField):
    """Has changed only if its text has, so that a value without an exact text is never rewritten by accident."""

    def prepare_value(self, value: Any) -> Any:
        """Show a whole number without a fraction."""
        return int(value) if isinstance(value, float) and value.is_integer() else value

    def to_python(self, value: Any) -> Any:
        """Return the text with Unix line ends."""
        return str(super().to_python(value)).replace("\r\n", "\n")

    def has_changed(self, initial: Any, data: Any) -> bool:
        """Compare the texts. A field that a script leaves out has not changed."""
        return data is not None and self.to_python(self.prepare_value(initial)) != self.to_python(data)


class ListField(TextField):
    """A list whose items are separated by commas or spaces."""

    def prepare_value(self, value: Any) -> Any:
        """Return a list as text."""
        return ", ".join(map(str, value)) if isinstance(value, list) else value

    def clean(self, value: Any) -> list[str]:
        """Return the items."""
        return list_items(super().clean(value))


class LinesField(TextField):
    """A list with an item on each line."""

    widget = forms.Textarea({"rows": 12, "spellcheck": "false"})

    def prepare_value(self, value: Any) -> Any:
        """Return a list as text."""
        return "\n".join(value) if isinstance(value, list) else value

    def clean(self, value: Any) -> list[str]:
        """Return the lines that are not empty."""
        return [line.strip() for line in super().clean(value).splitlines() if line.strip()]

    def has_changed(self, initial: Any, data: Any) -> bool:
        """Compare the lines: browsers send other line ends."""
        return data is not None and list(initial or ()) != self.clean(data)


class PercentField(TextField):
    """A ratio, shown and typed as a percentage."""

    def prepare_value(self, value: Any) -> Any:
        """Return a ratio in per cent."""
        return f"{100 * value:g}" if isinstance(value, int | float) else value

    def clean(self, value: Any) -> str:
        """Return the number with its unit."""
        text = super().clean(value)
        return f"{text.removesuffix('%')}%" if text else ""


class MomentField(TextField):
    """A moment in UTC; the page's script shows and takes it in the reader's time zone."""

    widget = forms.TextInput({"type": "datetime-local", "data-utc": ""})

    def prepare_value(self, value: Any) -> Any:
        """Leave out the seconds."""
        return value and str(value).replace(" ", "T")[: len("2030-01-31T08:00")]


class SecretField(TextField):
    """A value that is never sent to the browser. Empty keeps the stored one."""

    widget = forms.PasswordInput({"autocomplete": "new-password"})

    def prepare_value(self, value: Any) -> str:
        """Show nothing."""
        return ""


class LongSelect(forms.Select):
    """A choice among thousands, without groups. Django renders two templates for each option."""

    def render(self, name: str, value: Any, attrs: Any = None, renderer: Any = None) -> SafeString:
        """Return the same elements as the base class."""
        chosen = self.format_value(value)
        rows = ((key, " selected" if str(key) in chosen else "", label) for key, label in self.choices)
        options = format_html_join("", '<option value="{}"{}>{}</option>', rows)
        given = flatatt(self.build_attrs(self.attrs, attrs))
        return format_html('<select name="{}"{}>{}</select>', name, given, options)


class CheckBoxes(forms.CheckboxSelectMultiple):
    """Check boxes without groups, rendered without a template for each."""

    def render(self, name: str, value: Any, attrs: Any = None, renderer: Any = None) -> SafeString:
        """Return a labelled box for each choice."""
        chosen, given = set(self.format_value(value)), self.build_attrs(self.attrs, attrs)
        group_id = given.pop("id", name)
        shared = flatatt(given | {"name": name})
        boxes = format_html_join(
            "",
            '<div><label><input type="checkbox" value="{}" id="{}_{}"{}{}> {}</label></div>',
            (
                (key, group_id, at, shared, " checked" if str(key) in chosen else "", label)
                for at, (key, label) in enumerate(self.choices)
            ),
        )
        return format_html('<div id="{}" class="choices">{}</div>', group_id, boxes)


class ChoicesField(forms.MultipleChoiceField):
    """Check boxes."""

    widget = CheckBoxes

    def __init__(self, choices: Mapping[str, str] | Iterable[str], **options: Any) -> None:
        super().__init__(choices=labelled(choices), required=False, **options)

    def clean(self, value: Any) -> list[str]:
        """Return the choices. A script may list them in one value."""
        return [
            word
            for each in self.to_python(value) or ()
            for word in ([each] if self.valid_value(each) else split_list(each))
        ]


class SuggestingInput(forms.TextInput):
    """Offers known values, and takes others too."""

    def __init__(self, suggestions: Mapping[str, str] | Iterable[str] = ()) -> None:
        super().__init__({"autocomplete": "off"})
        self.suggestions = labelled(suggestions)

    def render(self, name: str, value: Any, attrs: Any = None, renderer: Any = None) -> SafeString:
        """Add the list of suggestions."""
        options = format_html_join("", '<option value="{}">{}</option>', self.suggestions.items())
        field = super().render(name, value, {**(attrs or {}), "list": f"{name}-names"}, renderer)
        return format_html('{}<datalist id="{}-names">{}</datalist>', field, name, options)


def labelled(choices: Mapping[str, str] | Iterable[str]) -> dict[str, str]:
    """Return choices with labels."""
    return dict(choices) if isinstance(choices, Mapping) else {each: each for each in choices}


@dataclass(frozen=True, slots=True)
class Input:
    """A column of rows: a choice among ``choices``, or text with ``suggestions``."""

    label: str
    choices: Mapping[str, str] | Sequence[str] = ()
    suggestions: Sequence[str] = ()
    example: str = ""


class RowsWidget(forms.Widget):
    """Inputs named ``FIELD-COLUMN``, with one empty row at the end. Its value is a list of tuples."""

    use_fieldset = True

    def __init__(self, inputs: Sequence[Input], *, is_ordered: bool, is_numbered: bool = False) -> None:
        super().__init__()
        self.inputs, self.is_ordered, self.is_numbered = inputs, is_ordered, is_numbered

    def value_from_datadict(self, data: Any, files: Any, name: str) -> list[Any] | None:
        """Return the rows that are not empty. A script may send whole items as lines of text."""
        if name in data:
            return [line.strip() for line in data[name].splitlines() if line.strip()]
        if f"{name}-0" not in data:
            return None
        columns = (map(str.strip, data.getlist(f"{name}-{at}")) for at in range(len(self.inputs)))
        return [cells for cells in zip_longest(*columns, fillvalue="") if any(cells)]

    def render(self, name: str, value: Any, attrs: Any = None, renderer: Any = None) -> SafeString:
        """Return the rows. A stored value stays a choice."""
        rows = [
            [
                (each, cell, each.choices and {"": "", **labelled(each.choices)})
                for each, cell in zip_longest(self.inputs, cells, fillvalue="")
                if isinstance(each, Input)
            ]
            for cells in (*value, ())
        ]
        return render_to_string("parts/rows_widget.html", {"name": name, "widget": self, "rows": rows})


class RowsField(forms.Field):
    """A list with one row of inputs for each item. By default, an item is its cells joined with ``=``."""

    def __init__(
        self,
        *inputs: Input,
        split: Callable[[Any], Cells] | None = None,
        join: Callable[[Cells], Any] = "=".join,
        is_ordered: bool = False,
        is_numbered: bool = False,
        **options: Any,
    ) -> None:
        widget = RowsWidget(inputs, is_ordered=is_ordered, is_numbered=is_numbered)
        super().__init__(required=False, widget=widget, **options)
        self._split, self._join = split or (lambda item: str(item).split("=", len(inputs) - 1)), join

    def prepare_value(self, value: Any) -> list[tuple[str, ...]]:
        """Return the cells of stored items, or of input."""
        return [each if isinstance(each, tuple) else tuple(self._split(each)) for each in value or ()]

    def clean(self, value: Any) -> Any:
        """Return the items."""
        return [self._join(each) if isinstance(each, tuple) else each for each in value or ()]

    def has_changed(self, initial: Any, data: Any) -> bool:
        """Compare the cells."""
        return data is not None and self.prepare_value(initial) != self.prepare_value(data)


class MappingField(RowsField):
    """Rows of a name and a value."""

    def prepare_value(self, value: Any) -> list[tuple[str, ...]]:
        """Return the cells."""
        if isinstance(value, dict):
            return sorted((name, str(each)) for name, each in value.items())
        return [
            cells
            for each in value or ()
            for cells in super(MappingField, self).prepare_value(
                [each] if isinstance(each, tuple) else split_list(re.sub(r" ?= ?", "=", each))
            )
        ]

    def clean(self, value: Any) -> dict[str, str]:
        """Return the values by name."""
        found: dict[str, str] = {}
        for name, *rest in self.prepare_value(value):
            if not name or not any(rest) or name in found:
                raise forms.ValidationError(f"{name}: give each name once, with a value.")
            found[name] = rest[0]
        return found
