"""The Markdown that the generated pages are made of. A page is a sequence of blocks."""

from collections.abc import Iterable, Sequence


class UndocumentedError(Exception):
    """The code lacks a description that a page needs. The message says where to add it."""


def table(headings: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Return a table whose cells are Markdown."""
    lines = [_row(headings), "|" + "---|" * len(headings), *map(_row, rows)]
    return "\n".join(lines)


def _row(cells: Sequence[str]) -> str:
    return "| " + " | ".join(" ".join(cell.split()).replace("|", r"\|") for cell in cells) + " |"


def codes(names: Iterable[object]) -> str:
    """Return names as a comma-separated list of code spans."""
    return ", ".join(f"`{name}`" for name in names)


def sentence(text: str) -> str:
    """Return help text with a capital letter and a full stop. A name such as ``unix:/path`` keeps its case."""
    if text.split()[0].rstrip(",;:").isalpha() and text.split()[0].islower():
        text = text[0].upper() + text[1:]
    return text if text.endswith(".") else f"{text}."
