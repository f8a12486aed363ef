"""Reads the sheets of an Excel workbook (.xlsx) as records of text."""

import io
import re
import warnings
import zipfile
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import date, time, timedelta
from typing import Any, Final

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.csv_records import Record
from nfvportal.common.inputs.text import place

XLSX_MEDIA_TYPE: Final = "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet"
MAX_UNPACKED_BYTES: Final = 30_000_000
MAX_PARTS: Final = 1_000
_MAX_CELLS: Final = 2_000_000
_MAX_SHEET_ROWS: Final = 1_048_576  # Excel's own limit
_FORMULA: Final = re.compile(rb"<(?:\w+:)?f[ />]")
_MERGED_ROWS: Final = re.compile(rb'mergeCell ref="([A-Z]{1,3})([0-9]{1,7}):\1([0-9]{1,7})"')


def is_workbook(data: bytes) -> bool:
    """Whether bytes are an .xlsx file, judged by content."""
    return data.startswith(b"PK\x03\x04") and b"xl/workbook.xml" in data


class Workbook:
    """An .xlsx file. Formulas are not evaluated: their stored results are read.

    Raises:
        InvalidInputError: the file is damaged, or too large when unpacked.
    """

    def __init__(self, data: bytes, source: str) -> None:
        self._data, self._source = data, source
        with self._reading():
            with zipfile.ZipFile(io.BytesIO(data)) as archive:
                parts = archive.infolist()
            # The declared sizes are binding: zipfile never unpacks more than a part declares.
            if len(parts) > MAX_PARTS or sum(part.file_size for part in parts) > MAX_UNPACKED_BYTES:
                limit = f"{MAX_UNPACKED_BYTES:,} bytes and {MAX_PARTS:,} parts"
                raise InvalidInputError(source, f"is too large: must unpack to at most {limit}")
            self._book = self._load(has_results=True)
        self.sheet_names: list[str] = [
            sheet.title for sheet in self._book.worksheets if sheet.sheet_state == "visible"
        ]

    def records(self, name: str, most: int, *, is_checked: bool = True) -> list[Record]:
        """Return the first ``most`` non-empty rows of a sheet. A cell merged across rows counts in each of them.

        Raises:
            InvalidInputError: if ``is_checked``, a cell holds an error or a formula without a stored result.
        """
        records: list[Record] = []
        with self._reading():
            sheet = self._book[name]
            # openpyxl's streaming mode has no public access to merged ranges.
            with sheet._get_source() as part:
                xml = part.read() if is_checked else b""
            formulas = self._rows(self._load(has_results=False)[name]) if _FORMULA.search(xml) else None
            for line, row in enumerate(self._rows(sheet), 1):
                if is_checked:
                    self._check(line, row, next(formulas) if formulas else row)
                if any(cells := [_cell_text(cell) for cell in row]):
                    records.append(Record(line, cells))
                if len(records) == most:
                    break
            _fill_merged(records, xml)
        return records

    def _load(self, *, has_results: bool) -> Any:
        import openpyxl

        return openpyxl.load_workbook(
            io.BytesIO(self._data), read_only=True, data_only=has_results, keep_links=False
        )

    def _rows(self, sheet: Any) -> Iterator[Any]:
        sheet.reset_dimensions()  # some programs declare a wrong size
        count = 0
        for line, row in enumerate(sheet.iter_rows(), 1):
            count += len(row)
            if count > _MAX_CELLS or line > _MAX_SHEET_ROWS:
                raise InvalidInputError(self._source, f"is too large: must have at most {_MAX_CELLS:,} cells")
            yield row

    def _check(self, line: int, row: Any, formulas: Any) -> None:
        for cell, formula in zip(row, formulas, strict=True):
            if cell.data_type == "e":
                cause = f"holds the error {cell.value}"
            elif formula.data_type == "f" and cell.value is None and cell.data_type != "str":
                cause = "is a formula without a stored result; open the file in a spreadsheet and save it"
            else:
                continue
            raise InvalidInputError(place(self._source, line, f"cell {cell.coordinate}"), cause)

    @contextmanager
    def _reading(self) -> Iterator[None]:
        """Report any failure as a damaged file: openpyxl passes on the errors of its ZIP and XML parsers."""
        try:
            with warnings.catch_warnings():
                warnings.filterwarnings("ignore", module="openpyxl")  # about features that hold no values
                yield
        except InvalidInputError:
            raise
        except Exception as error:
            raise InvalidInputError(self._source, "is a damaged .xlsx file; save it again") from error


class DateText(str):
    """The ISO 8601 text of a cell that the spreadsheet stores as a date or time."""


def _cell_text(cell: Any) -> str:
    value = cell.value
    if value is None:
        return ""
    if isinstance(value, str):
        return re.sub("_x([0-9A-Fa-f]{4})_", lambda found: chr(int(found[1], 16)), value).strip()
    if isinstance(value, bool):
        return "TRUE" if value else "FALSE"
    if isinstance(value, date | time | timedelta):
        return DateText(str(value).removesuffix(" 00:00:00"))
    if value != int(value):
        return repr(value)
    # A format such as 0000 displays leading zeros, which belong to a name or a MAC address.
    return str(int(value)).zfill(len(cell.number_format) if re.fullmatch("0+", cell.number_format) else 0)


def _fill_merged(records: list[Record], xml: bytes) -> None:
    from openpyxl.utils import column_index_from_string

    positions = {record.line: position for position, record in enumerate(records)}
    remaining = _MAX_CELLS  # overlapping ranges must not multiply the work
    for letters, first, last in _MERGED_ROWS.findall(xml):
        column, top = column_index_from_string(letters.decode()) - 1, positions.get(int(first))
        if top is None or column >= len(records[top].cells):
            continue
        for position in range(top + 1, min(len(records), top + 1 + remaining)):
            line, cells = records[position]
            if line > int(last):
                break
            cells.extend([""] * (column + 1 - len(cells)))
            cells[column] = records[top].cells[column]
            remaining -= 1
