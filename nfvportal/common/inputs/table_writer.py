"""Writes tables that ``read_table`` reads back unchanged: plain CSV, CSV for Excel, and .xlsx."""

import csv
import io
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final

from nfvportal.common.inputs.spreadsheet_text import escape_conversion, escape_formula, unescape_cell

Rows = Iterable[Mapping[str, Any]]

_EXACT_LIMIT: Final = 10**15  # Excel keeps 15 digits
_EXPONENT_LIMIT: Final = 10**11  # from here Excel displays, and saves to CSV, a rounded 1.23457E+11
_MAX_COLUMN_WIDTH: Final = 60
# Characters that XML cannot hold, and text that looks like their escape (ECMA-376, ST_Xstring).
_XML_ESCAPED: Final = re.compile("[\x00-\x08\x0b-\x1f\ufffe\uffff]|_(?=x[0-9A-Fa-f]{4})")


def cell_text(value: Any) -> str:
    """Return a value as unescaped text: lists with spaces, nested rows as ``key=value;key=value``."""
    if isinstance(value, list):
        return " ".join(map(cell_text, value))
    if isinstance(value, dict):
        given = {name: item for name, item in value.items() if item is not None and item is not False}
        return ";".join(f"{name}={cell_text(item)}" for name, item in given.items())
    if isinstance(value, bool):
        return "yes" if value else "no"
    return "" if value is None else str(value)


def write_csv(columns: Sequence[str], rows: Rows) -> str:
    """Return CSV for programs. Only text that a spreadsheet would run as a formula is escaped."""
    return _csv(columns, rows, lambda name, value: _escaped(value, escape_formula))


def write_excel_csv(columns: Sequence[str], rows: Rows) -> str:
    """Return CSV with a byte order mark, in which Excel converts no text and rounds no number."""

    def cell(name: str, value: Any) -> str:
        # Rates are imported again and must survive saving; counters must stay numbers, so that they can be summed.
        limit = _EXPONENT_LIMIT if name.endswith("_bps") else _EXACT_LIMIT
        return _escaped(
            str(value) if isinstance(value, int) and abs(value) >= limit else value, escape_conversion
        )

    return "\ufeff" + _csv(columns, rows, cell)


def write_xlsx(columns: Sequence[str], rows: Rows, title: str) -> bytes:
    """Return a workbook with one sheet, in which text is stored as text and numbers as numbers."""
    import openpyxl
    from openpyxl.utils import get_column_letter

    book = openpyxl.Workbook(write_only=True)
    sheet = book.create_sheet(title[:31])
    sheet.freeze_panes = "A2"
    lines = [list(columns), *([row[name] for name in columns] for row in rows)]
    for number, values in enumerate(zip(*lines, strict=True), 1):
        width = max(len(cell_text(value)) for value in values) + 2
        sheet.column_dimensions[get_column_letter(number)].width = min(width, _MAX_COLUMN_WIDTH)
    for line in lines:
        sheet.append([_sheet_cell(sheet, value) for value in line])
    output = io.BytesIO()
    book.save(output)
    return output.getvalue()


def _is_text(value: Any) -> bool:
    return isinstance(value, str | list | dict | bool)


def _escaped(value: Any, escape: Callable[[str], str]) -> str:
    return escape(cell_text(value)) if _is_text(value) else cell_text(value)


def _csv(columns: Sequence[str], rows: Rows, cell: Callable[[str, Any], str]) -> str:
    output = io.StringIO()
    writer = csv.writer(output)
    writer.writerow(columns)
    writer.writerows([cell(name, row[name]) for name in columns] for row in rows)
    return output.getvalue()


def _sheet_cell(sheet: Any, value: Any) -> Any:
    from openpyxl.cell import WriteOnlyCell

    text = cell_text(value)
    if not text:
        return None
    if not _is_text(value) and abs(value) < _EXACT_LIMIT:
        # Given as text, because openpyxl would round a float to 16 digits.
        cell = WriteOnlyCell(sheet, text)
        cell.data_type, cell.number_format = "n", "0" if isinstance(value, int) else "General"
        return cell
    text = text if unescape_cell(text) == text else escape_formula(text)
    cell = WriteOnlyCell(sheet, _XML_ESCAPED.sub(lambda found: f"_x{ord(found[0]):04X}_", text))
    cell.data_type, cell.number_format = "s", "@"  # openpyxl would take =1+1 for a formula
    return cell
