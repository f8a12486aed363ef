"""What may be shown of a recipient's URL. Its user, path and query often hold a token that Apprise does not mask."""

import re
from typing import Final

ORIGIN_LENGTH_MAX: Final = 300
_ORIGIN: Final = re.compile(r"(\w+://)?(?:[^/?#]*@)?([^/?#]*)")
_REQUESTED_PATH: Final = re.compile(r"(?<=url: )\S+")


def origin_of(url: str) -> str:
    """Return the scheme, host and port.

    >>> origin_of("json://user:****@example.com:8080/token?key=1")
    'json://example.com:8080'
    """
    found = _ORIGIN.match(url)
    assert found is not None  # every part is optional
    return f"{found[1] or ''}{found[2]}"[:ORIGIN_LENGTH_MAX]


def without_path(error: str) -> str:
    """Return a connection error without the path that it quotes.

    >>> without_path("Max retries exceeded with url: /token (Caused by a timeout)")
    'Max retries exceeded with url: … (Caused by a timeout)'
    """
    return _REQUESTED_PATH.sub("…", error)
