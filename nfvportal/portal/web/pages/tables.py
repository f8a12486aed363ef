"""The portal's table. A view declares its columns, and a template shows it with ``{{ table }}``.

``static/js/fetched_page.js`` keeps it current, and carries out its buttons.
"""

import json
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from operator import itemgetter
from typing import Any

from django.template.loader import render_to_string
from django.utils.html import format_html, format_html_join
from django.utils.safestring import SafeString

from nfvportal.plugins import Cell, SitePanel
from nfvportal.portal.web.pages.listing import Column, Listing
from nfvportal.portal.web.pages.units import NONE


@dataclass(frozen=True, slots=True)
class Badge:
    """A state in words. ``state`` is one of those in ``static/css/signals.css``."""

    state: str
    text: str = ""


@dataclass(frozen=True, slots=True)
class Button:
    """A button that calls REST, with ``body`` as JSON. ``DELETE`` and ``PATCH`` overwrite any version.

    Args:
        about: completes its name for screen readers, such as the name of its row.
    """

    text: str
    method: str
    url: str
    body: Mapping[str, Any] = field(default_factory=dict)
    about: str = ""


def cell_html(content: object) -> SafeString:
    """Return text, a time, a ``Cell``, a ``Badge``, a ``Button``, or a list of these as HTML.

    Text is escaped, unless it is the result of ``format_html``. Nothing at all is a dash.
    """
    parts = content if isinstance(content, list | tuple) else [content]
    shown = [part for part in parts if part is not None and part != ""] or [NONE]
    return format_html_join(" ", "{}", ((_part_html(part),) for part in shown))


def time_html(at: datetime | float) -> SafeString:
    """Return a time, which the page's script shows in the reader's zone."""
    moment = at.astimezone(UTC) if isinstance(at, datetime) else datetime.fromtimestamp(at, UTC)
    return format_html(
        '<time data-at-s="{}">{} UTC</time>', int(moment.timestamp()), f"{moment:%Y-%m-%d %H:%M:%S}"
    )


def _part_html(part: object) -> SafeString:
    match part:
        case Cell():
            return _cell_html(part)
        case Badge():
            return format_html(
                '<span class="state" data-state="{}">{}</span>', part.state, part.text or part.state
            )
        case Button():
            return format_html(
                '<button class="button button-small" type="button" data-method="{}" data-url="{}" data-body="{}">'
                '{}<span class="visually-hidden"> {}</span></button>',
                *(part.method, part.url, json.dumps(part.body), part.text, part.about),
            )
        case datetime():
            return time_html(part)
    return format_html("{}", part)


def _cell_html(cell: Cell) -> SafeString:
    time = None if cell.at_s is None else time_html(cell.at_s)
    html = cell_html([time, Badge(cell.state, cell.text) if cell.state else cell.text])
    if cell.url:
        html = format_html('<a href="{}">{}</a>', cell.url, html)
    return format_html('{}<div class="small soft">{}</div>', html, cell.detail) if cell.detail else html


@dataclass(frozen=True, slots=True)
class Table:
    """Rows under columns, whose ``cell`` functions return what ``cell_html`` takes. The first column names a row.

    Args:
        name: the ID of its body, unique on the page.
        label: its name for screen readers.
        rows: with a ``Listing``, the table can be sorted and has a pager. Include ``parts/list_filters.html`` above it.
        empty: shown without rows.
        key: ``(row) -> value`` that identifies a row, which then keeps the focus when rows move.
    """

    name: str
    label: str
    columns: Sequence[Column]
    rows: Listing | Iterable[Any]
    empty: str = "No entries."
    key: Callable[[Any], object] | None = None

    def __html__(self) -> SafeString:
        listing = self.rows if isinstance(self.rows, Listing) else None
        rows = self.rows.page if isinstance(self.rows, Listing) else self.rows
        body = format_html_join("", "{}", ((self._row_html(row),) for row in rows))
        return render_to_string("parts/table.html", {"table": self, "listing": listing, "body": body})

    __str__ = __html__

    def _row_html(self, row: Any) -> SafeString:
        first, *others = self.columns
        cells = format_html_join(
            "",
            '<td role="cell" data-label="{}" class="{}">{}</td>',
            ((each.title, "figure" if each.is_number else "", _content(each, row)) for each in others),
        )
        key = format_html(' data-key="{}"', self.key(row)) if self.key else ""
        return format_html(
            '<tr role="row"{}><th role="rowheader" scope="row">{}</th>{}</tr>',
            key,
            _content(first, row),
            cells,
        )


def _content(column: Column, row: Any) -> SafeString:
    """Without a ``cell`` function, a column shows the value that it sorts by."""
    shown = column.cell or column.by
    return cell_html(getattr(row, shown) if isinstance(shown, str) else shown(row))


def panel_table(name: str, panel: SitePanel) -> Table:
    """Return the table of an app's panel."""
    columns = [Column(title, cell=itemgetter(at)) for at, title in enumerate(panel.columns)]
    return Table(name, f"{panel.title} as a table", columns, panel.rows, panel.empty)
