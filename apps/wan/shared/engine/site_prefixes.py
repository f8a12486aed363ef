"""Decides which site may announce a prefix, and summarises the networks of many branches."""

from collections import defaultdict
from collections.abc import Collection, Hashable, Iterable
from functools import lru_cache
from ipaddress import ip_network
from typing import Final

PRIVATE: Final = ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "fc00::/7")
# Shorter prefixes are default routes, or their halves and quarters.
MIN_LENGTH: Final = 8
MAX_SUMMARY: Final = 64
_WIDTH: Final = {"4": 32, "6": 128}


@lru_cache(maxsize=65_536)
def _bits(prefix: str) -> str:
    """Return the IP version and the network bits: a prefix contains those whose text starts with its own."""
    network = ip_network(prefix)
    return f"{network.version}{int(network.network_address):0{network.max_prefixlen}b}"[
        : 1 + network.prefixlen
    ]


@lru_cache(maxsize=65_536)
def _prefix(bits: str) -> str:
    width = _WIDTH[bits[0]]
    return str(ip_network((int(bits[1:].ljust(width, "0"), 2).to_bytes(width // 8), len(bits) - 1)))


def containing(prefix: str, networks: Iterable[str]) -> str:
    """Return the first network that contains or equals a prefix; empty if there is none."""
    return next((network for network in networks if _bits(prefix).startswith(_bits(network))), "")


@lru_cache(maxsize=16_384)
def supernets(prefix: str) -> frozenset[str]:
    """Return a prefix and all that contain it. With a set of networks, this replaces ``containing``."""
    bits = _bits(prefix)
    return frozenset(_prefix(bits[:end]) for end in range(1, len(bits) + 1))


def without(prefix: str, holes: Iterable[str]) -> list[str]:
    """Return the fewest prefixes that cover a prefix, apart from the smaller ones among ``holes``.

    >>> without("10.0.0.0/22", ["10.0.1.0/24", "10.0.0.0/8", "fd00::/64"])
    ['10.0.0.0/24', '10.0.2.0/23']
    """
    whole = _bits(prefix)
    inner = {bits for bits in map(_bits, holes) if bits.startswith(whole) and bits != whole}
    halved = {bits[:end] for bits in inner for end in range(len(whole), len(bits))}

    def remaining(bits: str) -> list[str]:
        if bits in inner:
            return []
        return remaining(bits + "0") + remaining(bits + "1") if bits in halved else [_prefix(bits)]

    return remaining(whole)


def is_default_route(prefix: str) -> bool:
    """Whether a prefix stands for the Internet, and not for a site."""
    return len(_bits(prefix)) - 1 < MIN_LENGTH


def filter_reason(prefix: str, allowed: Collection[str]) -> str:
    """Return why a neighbour's import filter rejects a prefix; empty if it passes.

    >>> filter_reason("10.5.0.0/24", []), filter_reason("0.0.0.0/1", ["0.0.0.0/0"])
    ('', 'default route, or shorter than /8')
    """
    if is_default_route(prefix):
        return f"default route, or shorter than /{MIN_LENGTH}"
    if containing(prefix, allowed or PRIVATE):
        return ""
    return "outside the allowed prefixes" if allowed else "not private: add it to the allowed prefixes"


class PrefixOwners:
    """Networks by owner. Every operation takes time proportional to the prefix length."""

    def __init__(self) -> None:
        self._exact: defaultdict[str, dict[Hashable, str]] = defaultdict(dict)
        self._below: defaultdict[str, dict[Hashable, str]] = defaultdict(dict)

    def add(self, prefix: str, owner: Hashable) -> None:
        """Record a network."""
        bits = _bits(prefix)
        self._exact[bits][owner] = prefix
        for end in range(len(bits), 0, -1):
            if owner in self._below[bits[:end]]:
                break
            self._below[bits[:end]][owner] = prefix

    def around(self, prefix: str, owner: Hashable) -> str:
        """Return another owner's network that contains or equals a prefix; empty if there is none."""
        bits = _bits(prefix)
        found = (item for end in range(len(bits), 0, -1) for item in self._exact.get(bits[:end], {}).items())
        return next((network for other, network in found if other != owner), "")

    def inside(self, prefix: str, owner: Hashable) -> str:
        """Return another owner's network that a prefix contains or equals; empty if there is none."""
        found = self._below.get(_bits(prefix), {}).items()
        return next((network for other, network in found if other != owner), "")


def summarise(prefixes: Iterable[str], most: int = MAX_SUMMARY) -> list[str]:
    """Return prefixes that cover the given ones: the same while they are few, otherwise shorter ones.

    At most ``most`` (3 or more) private prefixes remain per IP version. A summary never leaves its private range,
    and public prefixes are kept as they are, so that no Internet destination is captured.

    >>> summarise([f"10.1.{n}.0/24" for n in range(9)] + ["198.51.100.0/24"], most=3)
    ['10.1.0.0/20', '198.51.100.0/24']
    """
    ranges = {_bits(prefix): containing(prefix, PRIVATE) for prefix in prefixes}
    summary = {bits for bits, private in ranges.items() if not private}
    for version, width in _WIDTH.items():
        least = {
            bits: len(_bits(private)) for bits, private in ranges.items() if private and bits[0] == version
        }
        for length in range(width, 0, -4):
            shortened = {bits[: max(end, 1 + length)] for bits, end in least.items()}
            if len(shortened) <= most:
                break
        summary |= shortened
    return [_prefix(bits) for bits in sorted(summary)]
