"""What the pages' parts share."""

from collections.abc import Iterable, Sequence
from operator import itemgetter
from typing import Final

from django.http import Http404, HttpRequest

from nfvportal.portal.web.pages.listing import Column
from nfvportal.portal.web.pages.tables import Table

_ID_DIGITS_MAX: Final = 18


def requested_id(request: HttpRequest, name: str) -> int:
    """Return the number that a query parameter holds.

    Raises:
        Http404: it holds none.
    """
    text = request.GET.get(name, "")
    if not (text.isascii() and text.isdigit()) or len(text) > _ID_DIGITS_MAX:
        raise Http404(f"{name} must be a number")
    return int(text)


def plain_table(
    name: str, label: str, titles: Sequence[str], rows: Iterable[Sequence[object]], empty: str = "No entries."
) -> Table:
    """Return a table of ready cells. A title that starts with ``>`` is that of a column of numbers."""
    columns = [
        Column(title.removeprefix(">"), is_number=title.startswith(">"), cell=itemgetter(at))
        for at, title in enumerate(titles)
    ]
    return Table(name, label, columns, list(rows), empty)
