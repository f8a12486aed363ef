"""Reads a table with named columns from CSV, pasted cells or an .xlsx workbook."""

import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import chain, islice, pairwise
from typing import Final, NamedTuple

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.csv_records import Record, csv_records
from nfvportal.common.inputs.spreadsheet_text import unescape_cell
from nfvportal.common.inputs.text import MAX_TEXT_BYTES, check_size, decode, place
from nfvportal.common.inputs.values import quoted
from nfvportal.common.inputs.workbooks import Workbook, is_workbook

MAX_TABLE_BYTES: Final = MAX_TEXT_BYTES
MAX_ROWS: Final = 10_000
_SEPARATORS: Final = ",;\t|"
_MAX_LINES: Final = 100_000  # including empty ones between rows
_HEADER_SEARCH_ROWS: Final = 20
_HEADER_SEARCH_CHARACTERS: Final = 50_000
_SEPARATOR_LINE: Final = re.compile(r'"?sep=([^"\r\n])"?[,;\t ]*(?:\r\n?|\n)', re.IGNORECASE)

TableContent = str | bytes
"""CSV text, or the bytes of a workbook."""


class Row(NamedTuple):
    """A row's text by column name, and the line on which it starts."""

    line: int
    cells: dict[str, str]


@dataclass(frozen=True, slots=True)
class Table:
    """The rows of a table. ``separator`` is empty for a workbook."""

    rows: list[Row]
    separator: str


def table_content(data: bytes, source: str, encoding: str = "") -> TableContent:
    """Return an uploaded file as ``read_table`` takes it.

    Raises:
        InvalidInputError: the file is too large, or is neither text nor a workbook.
    """
    check_size(len(data), source, MAX_TABLE_BYTES)
    return data if is_workbook(data) else decode(data, source, MAX_TABLE_BYTES, encoding)


def read_table(
    content: TableContent,
    source: str = "",
    *,
    columns: Iterable[str],
    key: Sequence[str],
    required: Sequence[str] = (),
    sheet: str = "",
) -> Table:
    """Return the rows of a table, without its title, header and empty rows.

    Args:
        source: the file's name, for errors.
        columns: the known columns. Headers match regardless of case, spaces and punctuation.
        key: the columns that identify a row.
        required: other columns that the header must have.
        sheet: the sheet to read if several of a workbook have a matching header.

    Raises:
        InvalidInputError: the table is malformed or too large, or a column or key is repeated; names the line.
    """
    layout = _Layout(source, columns, (*key, *(name for name in required if name not in key)))
    if isinstance(content, bytes):
        separator, records = "", _sheet_records(Workbook(content, source), layout, sheet)
    else:
        separator, records = _text_records(content, layout)
    start = list(islice(records, _HEADER_SEARCH_ROWS))
    if not start:
        raise InvalidInputError(source or "table", "is empty; it needs a header row")
    header = layout.header_of(start)
    names = layout.names_of(header)
    rows: dict[tuple[str, ...] | int, Row] = {}
    for record in chain(start, records):
        if record.line <= header.line:
            if record.line < header.line:
                _check_title(record, names, source)
        elif not _is_decoration(record, header, starts_with_key=names[0] in key):
            row = _row(record, names, source, is_ragged=not separator)
            identity = tuple(row.cells[name] for name in key)
            first = rows.setdefault(identity if key and all(identity) else row.line, row)
            if first is not row:
                raise InvalidInputError(
                    place(source, row.line, ", ".join(key)),
                    f"{quoted(':'.join(identity))} is given twice, in lines {first.line} and {row.line}",
                )
            if len(rows) > MAX_ROWS:
                raise InvalidInputError(source or "rows", f"must be at most {MAX_ROWS:,} rows in one import")
    return Table(list(rows.values()), separator)


def column_key(header: str) -> str:
    """Return what identifies a header: ``Capacity (bps)`` and ``capacity_bps`` give the same."""
    return re.sub(r"[\W_]+", "", header).casefold()


class _Layout:
    """Recognises and checks the header of one kind of table."""

    def __init__(self, source: str, columns: Iterable[str], required: Sequence[str]) -> None:
        self.source, self._required = source, required
        self._known = {column_key(name): name for name in columns}

    def score(self, record: Record) -> int:
        """Return the number of known columns that a record names."""
        return len(self._known.keys() & set(map(column_key, record.cells)))

    def header_of(self, records: Sequence[Record]) -> Record:
        """Return the record that names the most columns; the first such one."""
        return max(records, key=self.score, default=Record(1, []))

    def names_of(self, header: Record) -> list[str]:
        """Return the column name for each cell of the header; empty for an empty cell."""
        names = [self._known.get(column_key(cell), "") for cell in header.cells]
        known = f"known: {', '.join(self._known.values())}"
        where = place(self.source, header.line, "header")
        if missing := [name for name in self._required if name not in names]:
            raise InvalidInputError(where, f"the columns {', '.join(missing)} are missing; {known}")
        if unknown := [cell for cell, name in zip(header.cells, names, strict=True) if cell and not name]:
            raise InvalidInputError(where, f"unknown columns {', '.join(map(quoted, unknown[:5]))}; {known}")
        if repeated := [name for name in self._known.values() if names.count(name) > 1]:
            raise InvalidInputError(where, f"must not contain a column twice: {', '.join(repeated)}")
        return names


def _text_records(text: str, layout: _Layout) -> tuple[str, Iterator[Record]]:
    """Return the separator with which a header names the most columns, and the non-empty records."""
    check_size(len(text), layout.source, MAX_TABLE_BYTES)
    # Spreadsheets may save a million empty rows after the table. DOS programs end a file with Ctrl-Z.
    text = text.lstrip("\ufeff").removesuffix("\x1a")
    end = re.compile(r"[\r\n]|\Z").search(text, len(text.rstrip(f"{_SEPARATORS} \r\n")))
    assert end is not None
    text = f"{text[: end.start()]}\n"
    declared = _SEPARATOR_LINE.match(text)
    body = text[declared.end() :] if declared else text

    def records(part: str, separator: str) -> Iterator[Record]:
        found = csv_records(part, separator, layout.source, first_line=2 if declared else 1)
        for count, record in enumerate(found):
            if count > _MAX_LINES:
                raise InvalidInputError(
                    layout.source, f"is too large: must have at most {_MAX_LINES:,} lines"
                )
            if any(record.cells):
                yield record

    def score(separator: str) -> int:
        best = 0
        with suppress(InvalidInputError):  # reported below, if this separator is the right one
            for record in islice(records(body[:_HEADER_SEARCH_CHARACTERS], separator), _HEADER_SEARCH_ROWS):
                best = max(best, layout.score(record))
        return best

    separator = declared[1] if declared else max(_SEPARATORS, key=score)
    if not score(separator) and body.lstrip().startswith(("<", "{", "[")):
        kind = "HTML or XML" if body.lstrip().startswith("<") else "JSON"
        raise InvalidInputError(layout.source, f"is {kind}, not a table; save it as CSV or .xlsx")
    return separator, records(body, separator)


def _sheet_records(book: Workbook, layout: _Layout, preferred: str) -> Iterator[Record]:
    """Return the records of the sheet that has the table's name, or else of the only one with a matching header."""
    names = [name for name in book.sheet_names if column_key(name) == column_key(preferred)]
    names = names or book.sheet_names
    if not names:
        raise InvalidInputError(layout.source, "has no visible sheet")
    if len(names) > 1:
        headers = {
            name: layout.header_of(book.records(name, _HEADER_SEARCH_ROWS, is_checked=False))
            for name in names
        }
        matching = []
        for name, header in headers.items():
            with suppress(InvalidInputError):
                layout.names_of(header)
                matching.append(name)
        if len(matching) > 1:
            fix = f"name the one to import {preferred!r}" if preferred else "keep only one"
            listed = ", ".join(map(quoted, matching[:5]))
            raise InvalidInputError(layout.source, f"the sheets {listed} all have these columns; {fix}")
        names = matching or [max(headers, key=lambda name: layout.score(headers[name]))]
    return iter(book.records(names[0], _MAX_LINES))


def _check_title(record: Record, names: list[str], source: str) -> None:
    """Reject a data row above the header, which is where sorting a sheet with its header leaves it."""
    values = [cell for cell in record.cells if cell]
    is_filled = len(values) > 1 or len(names) == 1
    if is_filled and len(record.cells) >= len(names) and re.fullmatch(r"[a-z0-9._-]+", values[0]):
        raise InvalidInputError(place(source, record.line), "is a data row above the header; move it below")


def _is_decoration(record: Record, header: Record, *, starts_with_key: bool) -> bool:
    """Whether a record is a comment, a ruler, a code fence, or the header repeated by concatenating files."""
    if record.cells[0].startswith("# ") and (starts_with_key or not any(record.cells[1:])):
        return True
    if all(re.fullmatch(r":?[-=]{3,}:?|```|", cell) for cell in record.cells):
        return True
    return len(header.cells) > 1 and [record.cells[0].lstrip("\ufeff"), *record.cells[1:]] == header.cells


def _row(record: Record, names: list[str], source: str, *, is_ragged: bool) -> Row:
    """Return a record's cells by column. ``is_ragged`` allows it to omit empty cells at its end."""
    line, cells = record
    width = max(index for index, name in enumerate(names, 1) if name)
    if is_ragged:
        cells = [*cells, *[""] * (len(names) - len(cells))][: max(len(names), _filled_width(cells))]
    # An unquoted 50,73 makes a row one cell too long, even if that cell is empty.
    is_split = len(cells) > len(names) and any(
        left.lstrip("-").isdigit() and right.isdigit() for left, right in pairwise(cells)
    )
    if len(cells) < width or _filled_width(cells) > len(names) or is_split:
        fix = (
            "add the missing separators" if len(cells) < width else "quote values that contain the separator"
        )
        cause = f"must have {width} columns, but has {len(cells)}"
        raise InvalidInputError(place(source, line), cause if is_ragged else f"{cause}; {fix}")
    for number, (name, cell) in enumerate(zip(names, cells, strict=False), 1):
        if cell and not name:
            raise InvalidInputError(place(source, line, f"column {number}"), f"{quoted(cell)} has no header")
    return Row(line, {name: unescape_cell(cell) for name, cell in zip(names, cells, strict=False) if name})


def _filled_width(cells: list[str]) -> int:
    return max((index for index, cell in enumerate(cells, 1) if cell), default=0)
