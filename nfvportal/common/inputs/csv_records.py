"""Reads the records of CSV text (RFC 4180), each with its line."""

import csv
import io
import re
from collections.abc import Iterator
from typing import Final, NamedTuple

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.text import MAX_TEXT_BYTES, place

MAX_COLUMNS: Final = 1_024
_STRAY_QUOTE: Final = (
    "the quote opened in this line is never closed at the end of its cell; "
    'put the whole cell in quotes, and write a quote inside it as ""'
)
_LINE_BREAK: Final = re.compile(r"\r\n?|\n")

csv.field_size_limit(MAX_TEXT_BYTES)


class Record(NamedTuple):
    """The cells of one row, and the line on which it starts."""

    line: int
    cells: list[str]


def csv_records(text: str, separator: str, source: str, first_line: int = 1) -> Iterator[Record]:
    """Yield the records of a text, including empty ones. Cells are stripped of surrounding spaces.

    Raises:
        InvalidInputError: a quote is not closed, or a record has more than ``MAX_COLUMNS`` cells.
    """
    reader = csv.reader(io.StringIO(text, newline=""), delimiter=separator, skipinitialspace=True)
    # Only the strict mode finds stray quotes, but it also rejects spaces after a quoted cell.
    unpadded = text if separator == " " else text.replace(" ", "")
    checker = csv.reader(io.StringIO(unpadded, newline=""), delimiter=separator, strict=True)
    line = first_line
    try:
        for cells in reader:
            next(checker, None)
            if len(cells) > MAX_COLUMNS:
                raise InvalidInputError(place(source, line), f"must have at most {MAX_COLUMNS:,} columns")
            record = Record(line, [cell.strip() for cell in cells])
            next_line = first_line + reader.line_num
            if next_line > line + 1 and _has_swallowed_row(record.cells, separator):
                raise InvalidInputError(place(source, line), _STRAY_QUOTE)
            yield record
            line = next_line
    except csv.Error as error:
        raise InvalidInputError(place(source, line), _STRAY_QUOTE) from error


def _has_swallowed_row(cells: list[str], separator: str) -> bool:
    """Whether a stray quote was closed by another in a later row, which gives valid CSV with rows inside one cell.

    Such a cell's last line has the columns before the cell, and repeats the value of one of them.
    """
    for index, cell in enumerate(cells):
        lines = _LINE_BREAK.split(cell)
        parts = lines[-1].split(separator)
        is_row_start = len(lines) > 1 and index >= 2 and len(parts) == index + 1
        if is_row_start and any(
            part and part == own for part, own in zip(parts, cells[:index], strict=False)
        ):
            return True
    return False
