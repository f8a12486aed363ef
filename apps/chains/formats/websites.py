"""The parameters of a URL filter as people type them.

``blocked`` has the lines of a list, in any format that block lists have. A line of ``allowed`` is ``NAME``,
``NAME in NETWORK`` or ``* in NETWORK``.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

from apps.chains.engine.nfs.web_policy import ENTRY_LENGTH_MAX, EVERY_NAME, SCOPE
from nfvportal.common.checks import flag_of, list_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.block_lists import IS_SUFFIX, ReadList, read_names
from nfvportal.common.inputs.values import quoted
from nfvportal.common.name_lists import ALLOWED_MAX, TYPED_MAX

URL_FILTER: Final = "url_filter"
# The portal acts on these; a device does not get them.
_SWITCHES: Final = ("filters_dns", "allows_public_suffixes")
_SCOPED: Final = re.compile(r"(\S+)\s+in\s+(?:network:)?([a-z0-9][a-z0-9._-]*)\s*(?:#.*)?", re.IGNORECASE)


class Allowed(NamedTuple):
    """An exception. Without a ``network``, it holds in all."""

    name: str
    network: str = ""

    def __str__(self) -> str:
        return f"{self.name}{SCOPE}{self.network}" if self.network else self.name


def blocked_of(params: Mapping[str, Any]) -> ReadList:
    """Return the hosts and paths in ``blocked``. Raises ``InvalidInputError`` unless it is a list of lines."""
    return read_names("\n".join(_lines(params, "blocked", TYPED_MAX)), allows_suffixes=True, paths="keep")


def allowed_of(params: Mapping[str, Any]) -> list[Allowed]:
    """Return the exceptions in ``allowed``. Raises ``InvalidInputError``, which names the line."""
    lines = enumerate(_lines(params, "allowed", ALLOWED_MAX), 1)
    found = list(dict.fromkeys(each for number, line in lines for each in _exceptions_in(number, line)))
    list_of("params.allowed", found, 0, ALLOWED_MAX, "exceptions")
    return found


def plain_websites(params: Mapping[str, Any], networks: Mapping[str, Sequence[str]]) -> dict[str, Any]:
    """Return the parameters as ``WebPolicy`` takes them. Raises ``InvalidInputError``."""
    for name in _SWITCHES:
        flag_of(f"params.{name}", params.get(name, False))
    blocked = blocked_of(params)
    allowed = sorted(blocked.exceptions)
    for name, network in allowed_of(params):
        allowed += [f"{name}{SCOPE}{each}" for each in networks.get(network, ())] if network else [name]
    plain = {**params, "blocked": list(blocked.entries), "allowed": allowed}
    return {name: value for name, value in plain.items() if name not in _SWITCHES and value != []}


def new_lines_check(field: str, params: Mapping[str, Any], stored: Mapping[str, Any]) -> None:
    """Refuse a line of ``blocked`` that would not count. One that an earlier version had must not prevent an edit.

    Raises:
        InvalidInputError: names the line.
    """
    known = set(_lines(stored, "blocked", TYPED_MAX))
    lines = ["" if line in known else line for line in _lines(params, "blocked", TYPED_MAX)]
    found = read_names(
        "\n".join(lines), allows_suffixes=bool(params.get("allows_public_suffixes")), paths="keep"
    )
    for skipped in found.skipped:
        advice = ". If that is intended, set allows_public_suffixes" if skipped.reason == IS_SUFFIX else ""
        more = f" (and {found.skipped_count - 1:,} more lines)" if found.skipped_count > 1 else ""
        raise InvalidInputError(field, f"{skipped}{more}{advice}")


def _lines(params: Mapping[str, Any], name: str, most: int) -> list[str]:
    lines = list_of(f"params.{name}", params.get(name) or [], 0, most, "lines; put more into a block list")
    for line in lines:
        if not isinstance(line, str) or len(line) > ENTRY_LENGTH_MAX:
            raise InvalidInputError(
                f"params.{name}", f"must hold lines of at most {ENTRY_LENGTH_MAX} characters"
            )
    return lines


def _exceptions_in(number: int, line: str) -> Iterator[Allowed]:
    scoped = _SCOPED.fullmatch(line.strip())
    text, network = (scoped[1], scoped[2].lower()) if scoped else (line, "")
    if network and text == EVERY_NAME:
        yield Allowed(EVERY_NAME, network)
        return
    found = read_names(text.strip().removeprefix("@@"), allows_suffixes=True)
    if found.skipped:
        limit = f"line {number}: {quoted(line)} must be a name such as example.com, or example.com in guests"
        raise InvalidInputError("params.allowed", limit)
    yield from (Allowed(name, network) for name in found.entries)
