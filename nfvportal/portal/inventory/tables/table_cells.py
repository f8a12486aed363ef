"""Converts the cells of a table to the JSON values that a REST serializer takes."""

import math
import re
import unicodedata
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Final

from rest_framework import serializers

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs import values
from nfvportal.common.inputs.tables import Table, column_key
from nfvportal.common.inputs.workbooks import DateText
from nfvportal.portal.web.rest.fields import MacField, RateField
from nfvportal.portal.web.rest.problems import field_errors

_LISTS: Final = (serializers.ListField, serializers.ManyRelatedField, serializers.JSONField)
_FRACTIONS: Final = (serializers.FloatField, serializers.DecimalField)
_NUMBERS: Final = (serializers.IntegerField, *_FRACTIONS)
_NO_NUMBER: Final = frozenset({"-", "–", "—", "n/a", "na", "none", "null"})
_SPREADSHEET_ERROR: Final = re.compile(r"#(?:N/A|REF!|VALUE!|DIV/0!|NAME\?|NUM!)")


class CellReader:
    """Converts the rows of one table. ``fields`` maps each column to its REST field."""

    def __init__(self, fields: Mapping[str, Any], table: Table) -> None:
        self._fields, self._has_semicolons = fields, table.separator == ";"
        numeric = {name for name, field in fields.items() if isinstance(field, _NUMBERS)}
        self._decimal_mark = values.decimal_mark_of(
            _without_unit(name, cell)
            for row in table.rows
            for name, cell in row.cells.items()
            if name in numeric
        )

    def body(self, cells: Mapping[str, str]) -> dict[str, Any]:
        """Return a row as a request body. An empty cell is omitted if its field cannot be empty.

        Raises:
            InvalidInputError: a cell is malformed or ambiguous; names the column.
        """
        return self._object("", self._fields, cells)

    def _object(self, prefix: str, fields: Mapping[str, Any], cells: Mapping[str, str]) -> dict[str, Any]:
        return {
            name: self._value(f"{prefix}{name}", fields[name], cell)
            for name, cell in cells.items()
            if cell or not _is_omitted_when_empty(fields[name])
        }

    def _value(self, path: str, field: Any, cell: str) -> Any:
        if isinstance(cell, DateText) and not _is_free_text(field):
            raise InvalidInputError(
                path,
                f"the spreadsheet stored this cell as the date or time {cell}; format it as text and retype it",
            )
        if _SPREADSHEET_ERROR.fullmatch(cell) and not _is_free_text(field):
            raise InvalidInputError(path, f"holds the spreadsheet error {cell}")
        if isinstance(field, serializers.ListSerializer):
            return self._nested_rows(path, field.child.fields, cell)  # type: ignore[union-attr]
        if isinstance(field, _LISTS):
            return _items(cell)
        if field.allow_null and (not cell or (isinstance(field, _NUMBERS) and cell.lower() in _NO_NUMBER)):
            return None
        if isinstance(field, serializers.BooleanField):
            return bool(cell) and values.parse_flag(path, cell)
        if isinstance(field, _NUMBERS):
            return self._number(path, field, _without_unit(path, cell))
        if cell and isinstance(field, serializers.ChoiceField):
            return values.parse_choice(path, cell, map(str, field.choices))
        return values.parse_mac(path, cell) if cell and isinstance(field, MacField) else _composed(cell)

    def _number(self, path: str, field: Any, cell: str) -> int | float | str:
        if isinstance(field, RateField):
            return values.parse_rate(path, cell, decimal_mark=self._decimal_mark)
        if isinstance(field, serializers.IntegerField):
            return values.parse_whole(path, cell, decimal_mark=self._decimal_mark)
        low = -math.inf if field.min_value is None else float(field.min_value)
        high = math.inf if field.max_value is None else float(field.max_value)
        number = values.parse_decimal(path, cell, low, high, decimal_mark=self._fraction_mark(cell))
        return float(number) if isinstance(field, serializers.FloatField) else f"{number.normalize():f}"

    def _fraction_mark(self, cell: str) -> str:
        """Return the mark in a cell such as ``1.125`` if the table shows it to be a decimal mark; else empty."""
        mark = "," if "," in cell else "."
        if self._decimal_mark:
            return mark if mark == self._decimal_mark else ""
        if self._has_semicolons:
            return mark if mark == "," else ""
        # Exports write 1.125 but never 1.500, which is more often 1500.
        return mark if mark == "." and not cell.endswith("00") else ""

    def _nested_rows(self, path: str, fields: Mapping[str, Any], cell: str) -> list[dict[str, Any]]:
        """Read ``a=1;b=two words a=2;b=x``: a ``key=`` that does not follow a semicolon starts the next row."""
        names = {column_key(name): name for name, field in fields.items() if not field.read_only}
        text = re.sub(" ?([;=]) ?", r"\1", " ".join(re.sub(r";\s*\n", "\n", cell).split()))
        rows = []
        for index, item in enumerate(re.split(r"(?: ?[,|] ?| )(?=\w+=)", text) if text else ()):
            cells: dict[str, str] = {}
            for part in filter(None, item.split(";")):
                key, equals, value = part.partition("=")
                name = names.get(column_key(key))
                if name is None or not equals:
                    expected = f"must be key=value with a key from {', '.join(names.values())}"
                    raise InvalidInputError(f"{path}[{index}]", f"{values.quoted(part)} {expected}")
                if name in cells:
                    raise InvalidInputError(
                        f"{path}[{index}].{name}", "is given twice; separate items with a space, not with ;"
                    )
                cells[name] = value
            rows.append(self._object(f"{path}[{index}].", fields, cells))
        return rows


def validated(serializer: serializers.Serializer[Any], body: Mapping[str, Any]) -> dict[str, Any]:
    """Return a body's validated data. A serializer can be reused for many bodies, which saves building its fields.

    Raises:
        InvalidInputError: names the first invalid field.
    """
    with first_error_raised():
        return dict(serializer.run_validation(body))


@contextmanager
def first_error_raised() -> Iterator[None]:
    """Turn a serializer's errors into an ``InvalidInputError`` for the first invalid field."""
    try:
        yield
    except serializers.ValidationError as error:
        first = next(iter(field_errors("", error.detail)))
        raise InvalidInputError(first["field"], first["limit"]) from error


def _is_omitted_when_empty(field: Any) -> bool:
    is_value = isinstance(field, (*_NUMBERS, serializers.ChoiceField))
    return is_value and not (field.required or field.allow_null or getattr(field, "allow_blank", False))


def _is_free_text(field: Any) -> bool:
    return isinstance(field, serializers.CharField) and field.allow_blank and not isinstance(field, MacField)


def _without_unit(column: str, cell: str) -> str:
    """Remove the unit that a column's name states, as in ``12 ms`` for ``delay_ms``."""
    unit = column.rpartition("_")[2]
    has_unit = unit in ("ms", "s", "gb") and "_per_" not in column and cell.lower().endswith(unit)
    return cell[: -len(unit)].rstrip() or cell if has_unit else cell


def _composed(text: str) -> str:
    """Join letters with their separate accents, which macOS produces, so that equal-looking text is equal."""
    return re.sub("[A-Za-z][\u0300-\u036f]+", lambda found: unicodedata.normalize("NFC", found[0]), text)


def _items(cell: str) -> list[str]:
    """Return the items of ``a b``, ``a, b`` or ``["a", "b"]``."""
    if cell.startswith("[") and cell.endswith("]"):
        return [item.strip("\"'") for item in values.split_list(cell[1:-1])]
    return values.split_list(cell)
