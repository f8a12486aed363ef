"""Which websites a URL filter blocks, and for whom."""

from collections.abc import Mapping, Sequence
from typing import Final

from apps.chains.engine.nfs.flow_match import ANY, FlowMatch, read_match
from apps.chains.engine.nfs.network_function import generation_of
from apps.chains.engine.nfs.settings import Settings
from apps.chains.engine.nfs.web_requests import host_name, normal_path
from nfvportal.common.inputs.domain_names import ascii_name
from nfvportal.common.name_lists import (
    LISTS_MAX,
    TYPED,
    TYPED_MAX,
    Blocked,
    Names,
    blocked_by,
    domains_above,
    parse_list_name,
)

# The parameters that a running filter takes without losing its connections.
LIVE: Final = frozenset({"blocked", "lists", "allowed", "sources", "blocks_quic"})
SOURCES_MAX, EXCEPTIONS_MAX, ENTRY_LENGTH_MAX = 256, 16_384, 512
EVERY_NAME, SCOPE = "*", " in "


class WebPolicy:
    """An entry of ``allowed`` is a name, or ``NAME in PREFIX``. It wins over all that is blocked.

    Args:
        lists: the entries of the lists that the parameters name. One that is missing blocks nothing.
        versions: what identifies those entries.
    """

    def __init__(self, settings: Settings, lists: Mapping[str, Names], versions: Sequence[str]) -> None:
        self._hosts: dict[str, bool] = {}
        self._paths: dict[str, list[str]] = {}
        for item in settings.items("blocked", TYPED_MAX):
            if not isinstance(item, str) or not 1 <= len(item) <= ENTRY_LENGTH_MAX or item.startswith("/"):
                settings.refuse("blocked", "must hold hosts such as example.com, or example.com/path")
            self._block(item)
        names = [parse_list_name("params.lists", each) for each in settings.items("lists", LISTS_MAX)]
        self._lists = {TYPED: self._hosts, **{name: lists[name] for name in names if name in lists}}
        self._allowed: dict[str, list[FlowMatch]] = {}
        for item in settings.items("allowed", EXCEPTIONS_MAX):
            name, _, prefix = str(item).partition(SCOPE)
            self._allowed.setdefault(name, []).append(_from(prefix, "params.allowed") if prefix else ANY)
        self._sources = [_from(each, "params.sources") for each in settings.items("sources", SOURCES_MAX)]
        self.blocks_quic = settings.flag("blocks_quic", False)
        self.generation = generation_of([*versions, *(settings.values.get(name) for name in sorted(LIVE))])

    def _block(self, item: str) -> None:
        scheme, _, rest = item.strip().partition("://")
        host, _, path = (rest if scheme.lower() in ("http", "https") else item.strip()).partition("/")
        host = host.removeprefix("*").removeprefix(".")
        try:
            name = host_name(ascii_name(host))
        except UnicodeError:  # it matches no valid name either
            name = host.lower()
        if path:
            self._paths.setdefault(name, []).append(normal_path(path.encode(errors="replace")))
        else:
            self._hosts[name] = True

    def applies_to(self, version: int, key: bytes) -> bool:
        """Whether the sender of a flow is filtered."""
        if self._sources and not _has(self._sources, version, key):
            return False
        return EVERY_NAME not in self._allowed or not _has(self._allowed[EVERY_NAME], version, key)

    def verdict(self, version: int, key: bytes, host: str, path: str = "") -> Blocked | None:
        """Return why a flow may not have a host, or a path on it."""
        blocked = blocked_by(host, self._lists) or self._blocked_path(host, path)
        if blocked and any(_has(self._allowed.get(each, ()), version, key) for each in domains_above(host)):
            return None
        return blocked

    def _blocked_path(self, host: str, path: str) -> Blocked | None:
        for domain in domains_above(host) if self._paths else ():
            for start in self._paths.get(domain, ()):
                if path.startswith(start):
                    return Blocked(host, TYPED, domain + start)
        return None


def _from(prefix: object, field: str) -> FlowMatch:
    return read_match(Settings({"src": prefix}, field, ("src",)))


def _has(matches: Sequence[FlowMatch], version: int, key: bytes) -> bool:
    return any(each.has_ends(version, key) for each in matches)
