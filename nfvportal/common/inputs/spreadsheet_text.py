"""Escapes text so that a spreadsheet neither runs nor converts it, and removes those escapes on import."""

import re
from typing import Final

# A spreadsheet runs a cell that starts with one of these as a formula. The apostrophe is the escape itself.
_FORMULA_STARTS: Final = ("=", "+", "-", "@", "\t", "\r", "'")
_MONTH: Final = "(?:jan|feb|m[aä]r|apr|ma[iy]|jun|jul|aug|sep|o[ck]t|nov|de[cz])[a-z]{0,6}+"
# What Excel may read as a number, date, time or boolean, such as 007, 1e5, 3-4, mar-1, 12:30 or true.
_CONVERTED: Final = re.compile(
    rf"(?=.*[0-9])(?:{_MONTH}|[ap]m|[0-9 .,:/%$€£()+e-])++|true|false", re.IGNORECASE
)
_TEXT_FORMULA: Final = re.compile(r'="([^"]*)"')
_MAX_FORMULA_TEXT: Final = 255


def escape_formula(text: str) -> str:
    """Return text with a leading apostrophe if a spreadsheet would run it as a formula."""
    return f"'{text}" if text.startswith(_FORMULA_STARTS) else text


def escape_conversion(text: str) -> str:
    """Return text as ``="007"`` if Excel would convert it when it opens a CSV file; else see ``escape_formula``."""
    if len(text) <= _MAX_FORMULA_TEXT and _CONVERTED.fullmatch(text):
        return f'="{text}"'
    return escape_formula(text)


def unescape_cell(cell: str) -> str:
    """Undo ``escape_formula`` and ``escape_conversion``."""
    if found := _TEXT_FORMULA.fullmatch(cell):
        return found[1]
    return cell[1:] if cell.startswith("'") and cell[1:].startswith(_FORMULA_STARTS) else cell
