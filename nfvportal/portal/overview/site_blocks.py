"""Tables with a heading, as the pages of a site and of its hosts show them."""

from collections.abc import Sequence
from typing import Final

from django.http import HttpRequest

from nfvportal.plugins import Cell, SiteBlock, SitePanel
from nfvportal.portal.overview.contributions import expect
from nfvportal.portal.web.pages.tables import Table, panel_table

# For the ``scripts`` and ``styles`` of a block with a chart.
PLOTLY_SCRIPT: Final = "vendor/plotly.js-basic-dist-min/plotly-basic.min.js"
PLOTLY_STYLE: Final = "css/plotly.css"


def is_refresh(request: HttpRequest) -> bool:
    """Whether an open page asks for its ``data-fetched`` elements. Parts without any need not be computed then."""
    return "X-Fetched" in request.headers


def table_block(
    name: str,
    title: str,
    table: Table,
    *,
    note: str = "",
    warnings: Sequence[str] = (),
    actions: Sequence[Cell] = (),
) -> SiteBlock:
    """Return a table under a heading. ``name`` is its fragment, and ``actions`` are links."""
    context = {"name": name, "title": title, "table": table, "note": note, "actions": actions}
    return SiteBlock("overview/parts/panel.html", {**context, "warnings": list(filter(None, warnings))})


def panel_block(name: str, panel: SitePanel) -> SiteBlock:
    """Return an app's panel as a block."""
    table = panel_table(f"{name}-rows", panel)
    return table_block(
        name, panel.title, table, note=panel.note, warnings=[panel.warning], actions=panel.actions
    )


def checked_panel(value: object) -> SitePanel:
    """Return an app's panel.

    Raises:
        TypeError, ValueError: it is none, or a row does not have one ``Cell`` for each column.
    """
    panel = expect(SitePanel, value)
    for row in panel.rows:
        for _, cell in zip(panel.columns, row, strict=True):
            expect(Cell, cell)
    return panel
