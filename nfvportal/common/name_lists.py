"""Decides whether a name is blocked. A chain's filter, a gateway's resolver and the portal all ask here."""

import hashlib
import mmap
import re
from array import array
from bisect import bisect_left
from collections.abc import Container, Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Final, NamedTuple, Protocol

from nfvportal.common.checks import object_of
from nfvportal.common.inputs.records import OMIT, items, pattern

LISTS_MAX, TYPED_MAX, ALLOWED_MAX = 16, 65_536, 1024
LIST_NAME: Final = re.compile(r"[a-z0-9][a-z0-9-]{0,62}")
# In the content of a list, before a name that it does not block.
EXCEPTION: Final = "!"
# In place of a list's name, for the names that a filter has itself.
TYPED: Final = ""

parse_list_name: Final = pattern(LIST_NAME, "the name of a list")
_NAME: Final = re.compile(r"[a-z0-9_][a-z0-9_.-]{0,252}")
parse_name: Final = pattern(_NAME, "a name")
_parse_digest: Final = pattern(re.compile(r"[0-9a-f]{64}"), "a SHA-256 digest")


class Names(Protocol):
    """The entries of a list."""

    def get(self, name: str, /) -> bool | None:
        """Return true for an entry, false for one of the list's exceptions, and else ``None``."""


class Blocked(NamedTuple):
    """``entry`` is ``name``, or a domain above it."""

    name: str
    list_name: str
    entry: str

    @property
    def reason(self) -> str:
        """The entry and its list, as logs show them."""
        where = f"the list {self.list_name}" if self.list_name else "the blocked websites"
        return f"{shown_name(self.entry)} in {where}"


def domains_above(name: str) -> list[str]:
    """Return a name and the domains that contain it, the longest first.

    >>> domains_above("a.b.example")
    ['a.b.example', 'b.example', 'example']
    """
    found = []
    while name:
        found.append(name)
        name = name.partition(".")[2]
    return found


def is_plain_name(entry: str) -> bool:
    """Whether an entry of a filter is neither a path nor an address."""
    return bool(_NAME.fullmatch(entry)) and not entry.rpartition(".")[2].isdigit()


def is_allowed(name: str, allowed: Container[str]) -> bool:
    """Whether an exception covers a name."""
    return any(domain in allowed for domain in domains_above(name))


def blocked_by(name: str, lists: Mapping[str, Names]) -> Blocked | None:
    """Return the first list that blocks a name. Within a list, the longest entry decides."""
    domains = domains_above(name)
    for list_name, names in lists.items():
        for domain in domains:
            if (is_entry := names.get(domain)) is not None:
                if is_entry:
                    return Blocked(name, list_name, domain)
                break
    return None


def shown_name(name: str) -> str:
    """Return a name from a packet as text for a log."""
    return re.sub(r"[^!-~]", "?", name[-253:])


class NameTable:
    """A list as sorted 63-bit digests in a file, which all processes of a device share: 8 bytes for each name.

    With 2,000,000 entries, a lookup confuses two names once in 4 million million. Raises ``OSError``.
    """

    def __init__(self, path: Path) -> None:
        with path.open("rb") as file:
            self._digests = memoryview(mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ)).cast("Q")

    def get(self, name: str, /) -> bool | None:
        """See ``Names``."""
        digest = _digest(name)
        found = self._digests[bisect_left(self._digests, digest)]
        return found == digest if found - digest < 2 else None


def table_of(lines: Iterable[str]) -> bytes:
    """Return the file of a ``NameTable``. An exception has the lowest bit, and the last value ends each search."""
    digests = sorted(_digest(line.removeprefix(EXCEPTION)) + line.startswith(EXCEPTION) for line in lines)
    return array("Q", [*digests, 2**64 - 1]).tobytes()


def _digest(name: str) -> int:
    return int.from_bytes(hashlib.blake2s(name.encode(), digest_size=8).digest()) & ~1


def parse_list_versions(path: str, value: object) -> dict[str, str]:
    """Return name -> digest of the lists in a spec."""
    return {
        parse_list_name(path, name): _parse_digest(f"{path}.{name}", digest)
        for name, digest in object_of(path, value).items()
    }


def _parse_allowed(path: str, value: object) -> dict[str, tuple[str, ...]]:
    read = items(parse_name, 0, ALLOWED_MAX)
    return {network: read(f"{path}.{network}", names) for network, names in object_of(path, value).items()}


@dataclass(frozen=True, slots=True)
class NameFilter:
    """What a live web filter wants of its gateway's resolver.

    Args:
        allowed: each network that it filters -> its exceptions there.
    """

    allowed: Annotated[Mapping[str, tuple[str, ...]], _parse_allowed]
    blocked: Annotated[tuple[str, ...], items(parse_name, 0, TYPED_MAX), OMIT] = ()
    lists: Annotated[tuple[str, ...], items(parse_list_name, 0, LISTS_MAX), OMIT] = ()
