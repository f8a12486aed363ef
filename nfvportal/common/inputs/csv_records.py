"""Splits CSV text into records (RFC 4180).

The standard library's reader cannot report where an unclosed quote began, and its strict mode rejects spaces around a
quoted cell.
"""

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.text import place

MAX_COLUMNS: Final = 1_024
_LINE_BREAK: Final = re.compile(r"\r\n?|\n")


class Record(NamedTuple):
    """The cells of one row, and the line on which it starts."""

    line: int
    cells: list[str]


def csv_records(text: str, separator: str, source: str, first_line: int = 1) -> Iterator[Record]:
    """Yield the records of a text, including empty ones. Cells are stripped of surrounding spaces.

    Raises:
        InvalidInputError: a quote is not closed, or a record has more than ``MAX_COLUMNS`` cells.
    """
    mark = re.escape(separator)
    cell = re.compile(rf' *+(?:"((?:[^"]++|"")*+)" *+|([^{mark}\r\n]*+))({mark}|\r\n?|\n|\Z)')
    position, line = 0, first_line
    while position < len(text):
        record, ending = Record(line, []), separator
        while ending == separator:
            found = cell.match(text, position)
            assert found is not None, "the unquoted alternative matches anything"
            inside, bare, ending = found.groups()
            if inside is None and bare.startswith('"') and bare.count('"') % 2:
                raise _unclosed_quote(source, line)
            if len(record.cells) == MAX_COLUMNS:
                raise InvalidInputError(place(source, line), f"must have at most {MAX_COLUMNS:,} columns")
            record.cells.append((bare if inside is None else inside.replace('""', '"')).strip())
            line += len(_LINE_BREAK.findall(inside)) if inside else 0
            position = found.end()
        if line > record.line and _has_swallowed_row(record.cells, separator):
            raise _unclosed_quote(source, record.line)
        yield record
        line += 1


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


def _unclosed_quote(source: str, line: int) -> InvalidInputError:
    return InvalidInputError(
        place(source, line),
        'the quote opened in this line is never closed; close it, and write a quote inside quotes as ""',
    )
