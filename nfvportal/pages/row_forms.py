"""Forms for some fields of a row, whose values a service validates."""

from collections.abc import Callable, Collection
from typing import Any

from django import forms
from django.db.models import Model

from nfvportal.inputs.values import split_list
from nfvportal.lib.errors import InvalidInputError


class ListField(forms.CharField):
    """A list whose items are separated by commas or spaces."""

    def prepare_value(self, value: Any) -> Any:
        """Return a list as text."""
        return ", ".join(value) if isinstance(value, list) else value

    def clean(self, value: Any) -> list[str]:
        """Return the items."""
        return split_list(super().clean(value))


class LinesField(forms.CharField):
    """A list with one item on each line."""

    widget = forms.Textarea({"rows": 6, "spellcheck": "false"})

    def prepare_value(self, value: Any) -> Any:
        """Return a list as text."""
        return "\n".join(value) if isinstance(value, list) else value

    def clean(self, value: Any) -> list[str]:
        """Return the lines that are not empty."""
        return [line.strip() for line in super().clean(value).splitlines() if line.strip()]


def row_form(
    row: Model, names: tuple[str, ...], data: Any = None, by_line: Collection[str] = ()
) -> forms.Form:
    """Return a form that starts with the row's values. ``by_line`` are lists whose items may contain spaces."""
    form = forms.Form(data, initial=forms.model_to_dict(row, names))
    for name, field in forms.fields_for_model(type(row), names).items():
        if isinstance(field, forms.JSONField):
            kind, hint = (LinesField, "One per line. ") if name in by_line else (ListField, "")
            form.fields[name] = kind(label=field.label, help_text=f"{hint}{field.help_text}", required=False)
        else:
            form.fields[name] = field
    return form


def form_save(form: forms.Form, save: Callable[[dict[str, Any]], object]) -> bool:
    """Pass a form's values to a service; return whether it accepted them."""
    if form.is_valid():
        try:
            save(dict(form.cleaned_data))
        except InvalidInputError as error:
            is_field = error.field in form.fields
            form.add_error(error.field if is_field else None, error.limit if is_field else str(error))
    return not form.errors
