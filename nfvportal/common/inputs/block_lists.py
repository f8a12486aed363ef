"""Reads lists of names and of addresses, as people type them and as others publish them.

A line either counts as a whole, or is skipped with a reason. Blocking too little shows in that report; blocking too
much would not.
"""

import re
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cache
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network, summarize_address_range
from typing import Final, Literal, NamedTuple

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.domain_names import ascii_name
from nfvportal.common.name_lists import domains_above

NAMES_MAX, PREFIXES_MAX, SKIPPED_KEPT = 2_000_000, 500_000, 100
NAME_LENGTH_MAX, LINE_LENGTH_MAX = 253, 100_000
IS_SUFFIX: Final = "is a public suffix, which covers the sites of many owners"
IS_ADDRESS, IS_NAME = "is an address, not a name", "is a name, not an address"
Paths = Literal["skip", "keep", "ignore"]

_COMMENTS: Final = ("#", "!", ";", "//", "[Adblock", "[adblock")
_LABEL: Final = r"[a-z0-9_][a-z0-9_-]{0,62}"
_NAME: Final = re.compile(rf"(?:{_LABEL}\.)*(?![0-9]+$){_LABEL}")
# Nearly all lines of a large list look like this.
_USUAL_LINE: Final = re.compile(rf"(?:0\.0\.0\.0 |\|\|(?=.*\^$)|\*\.)?((?:{_LABEL}\.)+[a-z]{{2,20}})\^?")
_COSMETIC: Final = re.compile(r"(?<!\s)(?:#[@$?%]*#|\$@?\$)")
_ADBLOCK: Final = re.compile(r"(@@)?\|\|([^/^|$]*[^/^|$.])[/^]?\|?(?:\$(.*))?")
_FOR_ALL_REQUESTS: Final = {"", "important", "all", "document", "doc"}
_DNSMASQ: Final = re.compile(r"(address|local|server)=/(\S+)/(\S*)(?:\s+#.*)?")
_ADDRESS_START: Final = re.compile(r"[0-9.]+|[0-9a-f:.]*:[0-9a-f:.]*(%\w+)?", re.IGNORECASE)
_SINK: Final = re.compile(r"0|0\.0\.0\.0|127(\.[0-9]+){3}|::[01]?")
# What the head of any hosts file has.
_OWN_HOST: Final = re.compile(r"localhost[46]?(\.localdomain[46]?)?|local|broadcasthost|ip6-\w+|0\.0\.0\.0")
_URL: Final = re.compile(r"(?:https?://)?(\[[^]]*\]|[^/?:]*)(?::[0-9]{1,5})?([/?].*)?", re.IGNORECASE)
_SEPARATORS: Final = re.compile(r"[\s,;\"']+")
_RANGE: Final = re.compile(r"([0-9a-f.:]+)\s*-\s*([0-9a-f.:]+)", re.IGNORECASE)
_PRIVATE: Final = tuple(
    map(ip_network, ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "fc00::/7"))
)


class Skipped(NamedTuple):
    """A line that counts for nothing. ``reason`` continues its text."""

    line: int
    text: str
    reason: str

    def __str__(self) -> str:
        return f"line {self.line}: “{self.text}” {self.reason}"


@dataclass(slots=True)
class ReadList:
    """What a list holds.

    Args:
        entries: each once, in their order.
        exceptions: the names that it does not block, although it blocks a domain above them.
        skipped: the first ``SKIPPED_KEPT`` of ``skipped_count`` lines.
    """

    entries: dict[str, None] = field(default_factory=dict)
    exceptions: set[str] = field(default_factory=set)
    skipped: list[Skipped] = field(default_factory=list)
    skipped_count: int = 0


class _SkippedLineError(Exception):
    """Its argument is the reason."""


def read_names(text: str, *, allows_suffixes: bool = False, paths: Paths = "skip") -> ReadList:
    """Return the names in plain, hosts, AdBlock, dnsmasq and wildcard lines.

    Args:
        paths: what becomes of a URL with a path. With ``keep``, a host may also be an address.

    Raises:
        InvalidInputError: there are more than ``NAMES_MAX``.

    >>> list(read_names("0.0.0.0 a.example # it is free\\n||B.example^\\nc.example##.banner").entries)
    ['a.example', 'b.example']
    """
    found = ReadList()

    def read_line(line: str) -> list[str]:
        if (usual := _USUAL_LINE.fullmatch(line)) and len(line) <= NAME_LENGTH_MAX:
            names = [usual[1]]
        elif line.startswith("@@"):
            found.exceptions.update(_adblock_names(line))
            return []
        else:
            names = _names_in(line, paths)
        for name in () if allows_suffixes else names:
            if is_public_suffix(name):
                raise _SkippedLineError(IS_SUFFIX)
        return names

    _read(text, found, read_line, NAMES_MAX, "names")
    if found.exceptions:
        kept = (name for name in found.entries if found.exceptions.isdisjoint(domains_above(name)))
        found.entries = dict.fromkeys(kept)
        found.exceptions = {name for name in found.exceptions if found.entries.keys() & domains_above(name)}
    return found


def read_prefixes(text: str) -> ReadList:
    """Return the prefixes of the public addresses, prefixes and ranges in a list. Raises like ``read_names``.

    >>> list(read_prefixes("192.0.2.9/24 ; listed twice\\n198.51.100.4-198.51.100.7").entries)
    ['192.0.2.0/24', '198.51.100.4/30']
    """
    found = ReadList()
    _read(text, found, _prefixes_in, PREFIXES_MAX, "prefixes")
    return found


def is_public_suffix(name: str) -> bool:
    """Whether anyone can register names directly below this one. An unknown top-level domain counts."""
    return bool(_suffix_test()(name)) and "/" not in name and not name.startswith("[")


@cache
def _suffix_test() -> Callable[[str], bool]:
    from publicsuffixlist import PublicSuffixList  # only the portal has it

    return PublicSuffixList().is_public


def _read(text: str, found: ReadList, read_line: Callable[[str], list[str]], most: int, noun: str) -> None:
    if text.count("\n") > 2 * NAMES_MAX:
        raise InvalidInputError("", f"must have at most {2 * NAMES_MAX:,} lines")
    for number, raw in enumerate(re.split(r"\r\n?|\n", text) if "\r" in text else text.split("\n"), 1):
        line = raw.strip().lstrip("\ufeff")
        if not line or line.startswith(_COMMENTS):
            continue
        try:
            if len(line) > LINE_LENGTH_MAX:
                raise _SkippedLineError(f"is longer than {LINE_LENGTH_MAX:,} characters")
            for entry in read_line(line):
                found.entries[entry] = None
        except _SkippedLineError as error:
            found.skipped_count += 1
            if len(found.skipped) < SKIPPED_KEPT:
                shown = "".join(each if each.isprintable() else " " for each in line[:100])
                found.skipped.append(Skipped(number, shown, str(error)))
        if len(found.entries) > most:
            raise InvalidInputError("", f"must have at most {most:,} {noun}")


def _names_in(line: str, paths: Paths) -> list[str]:
    if _COSMETIC.search(line):
        raise _SkippedLineError("only changes how a page looks")
    if line.startswith("|"):
        return _adblock_names(line)
    if dnsmasq := _DNSMASQ.fullmatch(line):
        option, names, target = dnsmasq.groups()
        if target and not (option == "address" and (target == "#" or _SINK.fullmatch(target))):
            raise _SkippedLineError("redirects a name, and does not block it")
        return [_name_of(name) for name in names.split("/")]
    content = re.split(r"#|\s(?:!|//)", line, maxsplit=1)[0].strip()
    # The path of a single URL may hold commas.
    words = [content] if re.fullmatch(r"[^\s,;\"']*/\S*", content) else _words_of(content)
    if len(words) > 1 and _ADDRESS_START.fullmatch(words[0]):
        names = [word for word in words[1:] if not _OWN_HOST.fullmatch(word.lower())]
        if names and not _SINK.fullmatch(words[0]):
            raise _SkippedLineError("maps a name to a real address, and does not block it")
        words, paths = names, "skip"
    if len(words) > 1 and not all("." in word.strip(".") for word in words):
        raise _SkippedLineError("has words that are not names")
    return [_entry_of(word, paths) for word in words]


def _words_of(text: str) -> list[str]:
    return [word for word in _SEPARATORS.split(text) if word]


def _adblock_names(line: str) -> list[str]:
    if not (rule := _ADBLOCK.fullmatch(line)):
        raise _SkippedLineError("is a rule for URLs, not for a whole name")
    if not _FOR_ALL_REQUESTS.issuperset((rule[3] or "").split(",")):
        raise _SkippedLineError("applies only to some requests")
    return [_name_of(rule[2])]


def _entry_of(word: str, paths: Paths) -> str:
    url = _URL.fullmatch(word)
    host, path = (url[1], url[2] or "/") if url else (word, "/")
    is_kept = paths == "keep"
    name = host.lower() if is_kept and _is_address(host.strip("[]")) else _name_of(host)
    if path == "/" or paths == "ignore":
        return name
    if not is_kept:
        raise _SkippedLineError("is one page, not a whole name")
    return f"{name}/{path.removeprefix('/')}"


def _name_of(text: str) -> str:
    """Return a name as DNS carries it. A wildcard or a dot before it means the same: it and all below it."""
    with suppress(UnicodeError):
        name = ascii_name(re.sub(r"^\*?\.", "", text)).decode().lower()
        if _NAME.fullmatch(name) and len(name) <= NAME_LENGTH_MAX:
            return name
    raise _SkippedLineError(IS_ADDRESS if _is_address(text) else "is not a name such as example.com")


def _is_address(text: str) -> bool:
    try:
        ip_address(text)
    except ValueError:
        return False
    return True


def _prefixes_in(line: str) -> list[str]:
    content = re.split(r"#|\s(?:!|//)|;(?!\s*[0-9a-f]+[.:])", line, maxsplit=1)[0].strip()
    networks: list[IPv4Network | IPv6Network]
    try:
        if ends := _RANGE.fullmatch(content):
            networks = list(summarize_address_range(ip_address(ends[1]), ip_address(ends[2])))
        else:
            networks = _listed_networks(_words_of(content))
    except (ValueError, TypeError):
        is_name = _USUAL_LINE.fullmatch(content.lower())
        raise _SkippedLineError(IS_NAME if is_name else "is not an address, a prefix or a range") from None
    for network in networks:
        if not network.prefixlen:
            raise _SkippedLineError("is the whole Internet")
        if any(network.prefixlen >= each.prefixlen and network.network_address in each for each in _PRIVATE):
            raise _SkippedLineError("is private, and lists apply only to the Internet")
    return list(map(str, networks))


def _listed_networks(words: list[str]) -> list[IPv4Network | IPv6Network]:
    """Further columns, such as a score, are ignored if they cannot be a mask or the end of a range."""
    if not any("." in word or ":" in word for word in words[1:]):
        words = words[:1]
    if any(word.startswith("255.") for word in words[1:]) or "%" in "".join(words):
        raise ValueError
    return [ip_network(word, strict=False) for word in words]
