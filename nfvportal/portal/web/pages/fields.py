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
from nfvportal.common.inputs.text import UnknownEncodingError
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
ENCODINGS = {
    "": "UTF-8",
    "windows-1252": "Western European (Windows-1252)",
    "windows-1250": "Central European (Windows-1250)",
    "windows-1251": "Cyrillic (Windows-1251)",
    "windows-1253": "Greek (Windows-1253)",
    "windows-1254": "Turkish (Windows-1254)",
    "windows-1255": "Hebrew (Windows-1255)",
    "windows-1256": "Arabic (Windows-1256)",
    "windows-1257": "Baltic (Windows-1257)",
    "cp932": "Japanese (Shift JIS)",
    "gb18030": "Simplified Chinese (GB 18030)",
    "cp950": "Traditional Chinese (Big5)",
    "cp949": "Korean (Windows-949)",
    "mac-roman": "Western European (Mac)",
    "cp850": "Western European (DOS)",
    "utf-16-le": "UTF-16",
}


class TableInput(NamedTuple):
    """A table for ``read_table``. ``source`` is its file name; empty for pasted text."""

    content: TableContent
    source: str


def _kept(data: bytes, source: str) -> str:
    key = secrets.token_hex()
    cache.set(f"table:{key}", (data, source), TABLE_KEPT_S)
    return key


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
    encoding = forms.ChoiceField(required=False, choices=ENCODINGS, help_text="Of a CSV file.")
    kept = forms.CharField(required=False, widget=forms.HiddenInput)
    table_input: TableInput
    # The value of ``kept`` for an upload that waits for its encoding.
    undecoded = ""

    def keep(self) -> str:
        """Store the table for its confirmation, as a browser cannot send a file again; return the value of ``kept``."""
        content, source = self.table_input
        return _kept(content.encode() if isinstance(content, str) else content, source)

    def clean(self) -> dict[str, Any]:
        """Require exactly one of file and text, or else a file that was kept."""
        if self.errors:
            return self.cleaned_data
        upload, text, key = (self.cleaned_data[name] for name in ("file", "table", "kept"))
        if upload and text.strip():
            self.add_error("file", "Choose a file or paste a table, not both.")
        elif upload:
            self._read(upload.read(MAX_TABLE_BYTES + 1), upload.name)
        elif text.strip():
            self.table_input = TableInput(text, "")
        elif not key:
            self.add_error("file", "Choose a file or paste a table.")
        elif kept := cache.get(f"table:{slugify(key)}"):
            self._read(*kept)
        else:
            self.add_error("file", "The preview has expired. Choose the file or paste the table again.")
        return self.cleaned_data

    def _read(self, data: bytes, source: str) -> None:
        try:
            self.table_input = TableInput(table_content(data, source, self.cleaned_data["encoding"]), source)
        except UnknownEncodingError as error:
            self.undecoded = _kept(data, source)
            self.add_error("encoding", f"{error}, or choose its encoding here. The file is kept.")
        except InvalidInputError as error:
            self.add_error("file", str(error))

    def add_table_error(self, message: str) -> None:
        """Show an error in the table at the field that supplied it."""
        self.add_error("file" if self.table_input.source else "table", message)
