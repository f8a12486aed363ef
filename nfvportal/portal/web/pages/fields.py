"""Form fields for rates, ports, MAC addresses and table files. Each accepts the forms that users type or save."""

import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, NamedTuple

from django import forms
from django.core.cache import cache
from django.db import models
from django.utils.text import slugify

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.tables import MAX_TABLE_BYTES, TableContent, table_content
from nfvportal.common.inputs.values import MAX_PORT, format_rate, parse_mac, parse_port, parse_rate


@contextmanager
def _as_validation_error() -> Iterator[None]:
    try:
        yield
    except InvalidInputError as error:
        raise forms.ValidationError(str(error), code="invalid") from error


def value_kind(model_field: "models.Field[Any, Any]") -> str:
    """Return ``rate``, ``port`` or ``mac`` for a model field named ``*_bps``, ``*_port`` or ``mac``; else empty."""
    suffix = model_field.name.rpartition("_")[2]
    if model_field.choices or not model_field.editable:
        return ""
    if isinstance(model_field, models.IntegerField):
        return {"bps": "rate", "port": "port"}.get(suffix, "")
    return "mac" if isinstance(model_field, models.CharField) and suffix == "mac" else ""


class RateField(forms.IntegerField):
    """A rate such as ``50 Mbit/s`` or ``1G``, cleaned to bit/s. A number without a unit counts in ``unit_bps``."""

    def __init__(self, *, unit_bps: int = 1, **kwargs: Any) -> None:
        super().__init__(**{**kwargs, "widget": forms.TextInput({"placeholder": "50 Mbit/s"})})
        self.unit_bps = unit_bps

    def to_python(self, value: Any) -> int | None:
        """Return bit/s."""
        if value is None or not str(value).strip():
            return None
        with _as_validation_error():
            return parse_rate("", value, unit_bps=self.unit_bps if isinstance(value, str) else 1)

    def prepare_value(self, value: Any) -> Any:
        """Show a stored rate with its unit."""
        return format_rate(value) if isinstance(value, int) else value


class PortField(forms.IntegerField):
    """One TCP or UDP port."""

    def __init__(self, **kwargs: Any) -> None:
        super().__init__(**{**kwargs, "min_value": 1, "max_value": MAX_PORT})

    def to_python(self, value: Any) -> int | None:
        """Return the port."""
        if value is None or not str(value).strip():
            return None
        with _as_validation_error():
            return parse_port("", value)


class MacField(forms.CharField):
    """A MAC address in any common notation."""

    def to_python(self, value: Any) -> str | None:
        """Return the address in lower case with colons."""
        text = super().to_python(value)
        with _as_validation_error():
            return parse_mac("", text) if text else text


TABLE_KEPT_S = 3600


class TableInput(NamedTuple):
    """A table for ``read_table``. ``source`` is its file name; empty for pasted text."""

    content: TableContent
    source: str


class TableForm(forms.Form):
    """A table, either uploaded or pasted. After validation it is in ``table_input``."""

    file = forms.FileField(required=False, help_text="CSV or .xlsx, up to 5 MB and 10,000 rows.")
    table = forms.CharField(
        label="Or paste a table",
        required=False,
        strip=False,  # tabs at either end are empty cells
        widget=forms.Textarea(attrs={"rows": 5, "spellcheck": "false"}),
        help_text="CSV text, or cells copied from a spreadsheet, with the header row.",
    )
    kept = forms.CharField(required=False, widget=forms.HiddenInput)
    table_input: TableInput

    def keep(self) -> str:
        """Store the table for its confirmation, as a browser cannot send a file again; return the value of ``kept``."""
        key = secrets.token_hex()
        cache.set(f"table:{key}", tuple(self.table_input), TABLE_KEPT_S)
        return key

    def clean_file(self) -> TableInput | None:
        """Return the decoded upload."""
        upload = self.cleaned_data["file"]
        if upload is None:
            return None
        with _as_validation_error():
            return TableInput(table_content(upload.read(MAX_TABLE_BYTES + 1), upload.name), upload.name)

    def clean(self) -> dict[str, Any]:
        """Require exactly one of file and text."""
        if key := self.cleaned_data.get("kept"):
            if kept := cache.get(f"table:{slugify(key)}"):
                self.table_input = TableInput(*kept)
            else:
                self.add_error("file", "The preview has expired. Choose the file or paste the table again.")
        elif not self.errors:
            upload, text = self.cleaned_data["file"], self.cleaned_data["table"]
            if bool(upload) == bool(text.strip()):
                self.add_error("file", f"Choose a file or paste a table{', not both' if upload else ''}.")
            self.table_input = upload or TableInput(text, "")
        return self.cleaned_data

    def add_table_error(self, message: str) -> None:
        """Show an error in the table at the field that supplied it."""
        self.add_error("file" if self.table_input.source else "table", message)
