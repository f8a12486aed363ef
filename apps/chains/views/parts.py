"""Reads the query of a request for a fragment."""

from django.http import Http404, HttpRequest

_ID_DIGITS_MAX = 18


def requested_id(request: HttpRequest, name: str) -> int:
    """Return the number that a query parameter holds.

    Raises:
        Http404: it holds none.
    """
    text = request.GET.get(name, "")
    if not (text.isascii() and text.isdigit()) or len(text) > _ID_DIGITS_MAX:
        raise Http404(f"{name} must be a number")
    return int(text)
