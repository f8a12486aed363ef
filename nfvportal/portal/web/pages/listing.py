"""A long list, filtered, sorted and paged by the query string. ``templates/parts/list_*.html`` render it.

``?find=`` holds words that must all occur in a row, ``?sort=`` a column (with ``-`` for descending order) and
``?page=`` a number. Values that make no sense are ignored, because an outdated bookmark should still show the list.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from django.core.paginator import Page, Paginator
from django.db.models import Q, QuerySet
from django.http import HttpRequest

PAGE_SIZE: Final = 50
MAX_FIND_CHARS: Final = 100
# How to get a value from a row: a field lookup for a queryset, a function for a list.
Accessor = str | Callable[[Any], Any]
Rows = QuerySet[Any] | Sequence[Any]


@dataclass(frozen=True, slots=True)
class Column:
    """A column; it is sortable if it has a ``name`` for the query string and a value to sort ``by``.

    Args:
        cell: what a ``Table`` shows of a row, if not that value.
    """

    title: str
    name: str = ""
    by: Accessor = ""
    is_number: bool = False
    cell: Accessor = ""


@dataclass(frozen=True, slots=True)
class Choice:
    """A drop-down filter. ``options`` maps values to labels; ``by`` must be the value, or a list that has it."""

    title: str
    name: str
    by: Accessor
    options: Mapping[str, str]


@dataclass(frozen=True, slots=True)
class Heading:
    """A column's heading. ``url`` sorts by it; ``order`` is the value of ``aria-sort`` if the list is sorted by it."""

    column: Column
    url: str
    order: str


@dataclass(frozen=True, slots=True)
class Listing:
    """One page of a list; ``page`` yields its rows."""

    page: Page[Any]
    headings: list[Heading]
    choices: list[tuple[Choice, str]]
    find: str
    sort: str
    previous_url: str
    next_url: str

    @property
    def is_filtered(self) -> bool:
        """Whether the user narrowed the list."""
        return bool(self.find) or any(value for _, value in self.choices)


def listing_of(
    request: HttpRequest,
    rows: Rows,
    columns: Sequence[Column],
    *,
    find_in: Sequence[Accessor],
    choices: Sequence[Choice] = (),
    page_size: int = PAGE_SIZE,
) -> Listing:
    """Return the page of ``rows`` that the request asks for. Their given order is the default, and breaks ties.

    Args:
        find_in: where the words of ``?find=`` are looked for, ignoring case.
    """
    find = request.GET.get("find", "").replace("\0", "").strip()[:MAX_FIND_CHARS]
    chosen = [(choice, _chosen(request, choice)) for choice in choices]
    for word in find.lower().split():
        rows = _containing(rows, find_in, word)
    for choice, value in chosen:
        if value:
            rows = _matching(rows, choice.by, value)
    sort = request.GET.get("sort", "")
    column = next((each for each in columns if each.by and each.name == sort.removeprefix("-")), None)
    if column is not None:
        rows = _sorted(rows, column.by, is_descending=sort.startswith("-"))
    page = Paginator(rows, page_size).get_page(request.GET.get("page"))
    return Listing(
        page=page,
        headings=[_heading(request, each, sort) for each in columns],
        choices=chosen,
        find=find,
        sort=sort if column else "",
        previous_url=_url(request, page=str(page.number - 1)) if page.has_previous() else "",
        next_url=_url(request, page=str(page.number + 1)) if page.has_next() else "",
    )


def _chosen(request: HttpRequest, choice: Choice) -> str:
    value = request.GET.get(choice.name, "")
    return value if value in choice.options else ""


def _value(row: Any, by: Accessor) -> Any:
    return getattr(row, by) if isinstance(by, str) else by(row)


def _containing(rows: Rows, find_in: Sequence[Accessor], word: str) -> Rows:
    if isinstance(rows, Sequence):
        return [row for row in rows if any(word in str(_value(row, by)).lower() for by in find_in)]
    return rows.filter(Q(*((f"{by}__icontains", word) for by in find_in), _connector=Q.OR))


def _matching(rows: Rows, by: Accessor, wanted: str) -> Rows:
    if not isinstance(rows, Sequence):
        return rows.filter(**{str(by): wanted})
    values = ((row, _value(row, by)) for row in rows)
    return [row for row, value in values if wanted in (value if isinstance(value, list) else [str(value)])]


def _sorted(rows: Rows, by: Accessor, is_descending: bool) -> Rows:
    if not isinstance(rows, Sequence):
        given = rows.query.order_by or rows.model._meta.ordering or ()
        return rows.order_by(f"-{by}" if is_descending else str(by), *given, "pk")

    def key(row: Any) -> Any:
        value = _value(row, by)
        return value.casefold() if isinstance(value, str) else value

    known = [row for row in rows if key(row) is not None]
    return [*sorted(known, key=key, reverse=is_descending), *(row for row in rows if key(row) is None)]


def _heading(request: HttpRequest, column: Column, sort: str) -> Heading:
    if not column.by:
        return Heading(column, "", "")
    order = {column.name: "ascending", f"-{column.name}": "descending"}.get(sort, "")
    following = f"-{column.name}" if order == "ascending" else column.name
    return Heading(column, _url(request, sort=following, page=""), order)


def _url(request: HttpRequest, **changes: str) -> str:
    query = request.GET.copy()
    for name, value in changes.items():
        query.pop(name, None)
        if value:
            query[name] = value
    return f"?{query.urlencode()}"
