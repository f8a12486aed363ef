"""What our tables of nftables have in common. Each exists once for a version of IP."""

from collections.abc import Collection, Iterator, Sequence
from ipaddress import IPv4Address, IPv6Address
from typing import Final

from apps.wan.agent.commands import run_command
from apps.wan.agent.gateway_spec import GatewayLink
from apps.wan.engine.traffic_classes import Match, ranges_of
from nfvportal.lib.errors import InvalidInputError

# Version of IP -> what nft calls it.
FAMILIES: Final = {4: "ip", 6: "ip6"}


def nft(*words: str, text: str = "") -> str:
    """Return what nft prints; errors as of ``run_command``."""
    return run_command("nft", *words, text=text, packages="nftables")


def has_table(name: str) -> bool:
    """Whether nft holds a table; without nft there is none."""
    try:
        return name in nft("list", "tables").split()
    except (OSError, InvalidInputError):
        return False


def tables_replace(name: str, text: str) -> None:
    """Put the tables of a text in place of those with their name, in one step; an empty one removes them."""
    gone = "".join(
        f"add table {family} {name}\ndelete table {family} {name}\n" for family in FAMILIES.values()
    )
    nft("-f", "-", text=f"{gone}{text}\n")


def place_of(link: GatewayLink, version: int = 4) -> str:
    """Return how nft knows packets that leave by a link: interface and gateway."""
    return f'"{link.interface}" . {link.peer_of(version)}'


def matches_of(matches: Collection[Match], version: int = 4) -> Iterator[str]:
    """Yield what nft matches; a server's answers are known as its requests are."""
    family, address = FAMILIES[version], IPv6Address if version == 6 else IPv4Address
    if dscp := ranges_of(matches, "dscp"):
        yield f"{family} dscp {{ {_words(dscp)} }}"
    for end in ("d", "s"):
        if udp := ranges_of(matches, "udp"):
            yield f"udp {end}port {{ {_words(udp)} }}"
        if tcp := ranges_of(matches, "tcp"):
            yield f"tcp {end}port {{ {_words(tcp)} }}"
        if prefixes := ranges_of(matches, "prefix6" if version == 6 else "prefix"):
            yield f"{family} {end}addr {{ {_words([(address(first), address(last)) for first, last in prefixes])} }}"


def _words(ranges: Sequence[tuple[object, object]]) -> str:
    return ", ".join(f"{first}-{last}" if last != first else str(first) for first, last in ranges)
