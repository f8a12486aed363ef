"""Calls travel on two links at once: each datagram is copied here, and the gateway at the other end drops the second.

The kernel does both. It numbers the datagrams of such a class anew in the field that every IPv4 packet has for its
identification, and sends a copy to the other end of a second link. Whoever receives remembers numbers for a second and
drops what comes again. Datagrams that are sent over one link only are numbered all the same: so an application may
repeat itself.
"""

import logging
from collections.abc import Collection, Iterator, Mapping
from functools import cache
from typing import Any, Final

from apps.wan.formats.pair_spec import GatewayLink, PairSpec
from apps.wan.shared.agent.marks import IS_RESERVED
from apps.wan.shared.agent.nft import matches_of, place_of
from apps.wan.shared.engine.addresses import of_version
from nfvportal.datapath.linux.nftables import NftTable, nft
from nfvportal.datapath.linux.numbers import DEDUPLICATION, DUPLICATION

logger = logging.getLogger(__name__)
TABLE: Final = "nfvportal_wan_copies"
REMEMBERED: Final = "1s"
# No part of a packet that was cut: its parts must keep their number.
WHOLE: Final = "ip protocol udp ip frag-off & 0x3fff == 0"


class PacketDuplication:
    """Keeps the rules in line with the site pairs. Its calls wait for commands: not for the probing thread."""

    def __init__(self) -> None:
        self._table = NftTable(TABLE)
        self._ways = ""

    def reconcile(self, pairs: Collection[PairSpec], states: Mapping[int, Mapping[str, Any]]) -> None:
        """Copy what these site pairs ask for, and nothing else.

        Args:
            states: of the running pairs by number, see ``SitePair.state``.

        Raises:
            InvalidInputError: the device lacks a program.
            OSError: a command failed.
        """
        pairs = sorted(
            (pair for pair in pairs if _copied(pair) and numbering()), key=lambda pair: pair.number
        )
        rules = "\n".join(_rules(pairs)) if pairs else ""
        ways = _map_of(
            {
                place_of(link): second.peer
                for pair in pairs
                for link, second in second_links(pair, states.get(pair.number, {})).items()
            }
        )
        if self._table.ensure(rules):
            self._ways = ""
        if rules and ways != self._ways:
            added = f"add element ip {TABLE} ways {{ {ways} }}\n" if ways else ""
            self._table.update(f"flush map ip {TABLE} ways\n{added}")
        self._ways = ways


def second_links(pair: PairSpec, state: Mapping[str, Any]) -> dict[GatewayLink, GatewayLink]:
    """Return which other link carries the copies of what rides on a link; those that need none are left out.

    A link is doubtful that is not up, or that falls silent so often that traffic has to wait there.
    """
    told = {facts["name"]: facts for facts in state.get("links", ())}
    good = {
        name
        for name, facts in told.items()
        if facts["state"] == "up" and facts["multiplier"] <= pair.detector.multiplier
    }
    is_always = any(each.copies == "always" for each in pair.classes)
    # The best other one: one without doubts, then one that is not down, then the fastest.
    ranked = sorted(
        (link for link in pair.links if link.name not in pair.drained),
        key=lambda link: (
            link.name not in good,
            told.get(link.name, {}).get("state") in ("down", "hold_down"),
            -link.rate_bps,
        ),
    )
    return {
        link: next(other for other in ranked if other != link)
        for link in pair.links
        if any(other != link for other in ranked) and (is_always or link.name not in good)
    }


def _copied(pair: PairSpec) -> bool:
    return any(each.copies != "never" for each in pair.classes)


def _rules(pairs: Collection[PairSpec]) -> Iterator[str]:
    """Yield the rules for nft, without the ways of the copies: those change more often.

    Each site pair remembers its own numbers, since each gateway counts for itself.
    """
    yield f"table ip {TABLE} {{"
    yield "map ways {\ntype ifname . ipv4_addr : ipv4_addr\n}"
    yield f"chain copy {{\n{numbering()}\n{IS_RESERVED} accept\ndup to oifname . rt nexthop map @ways\n}}"
    leaving: dict[str, str] = {}
    arriving: dict[str, dict[str, str]] = {"a": {}, "b": {}}
    for pair in pairs:
        number = pair.number
        taken = [match for each in pair.classes if each.copies != "never" for match in each.match]
        lines = list(matches_of([match for match in taken if match.kind != "tcp"]))
        yield f"set seen_{number} {{\ntypeof ip id\nflags dynamic, timeout\ntimeout {REMEMBERED}\nsize 65535\n}}"
        yield f"chain once_{number} {{\nip id @seen_{number} drop\nadd @seen_{number} {{ ip id }}\n}}"
        for chain, does in (("leave", "copy"), ("arrive", f"once_{number}")):
            yield f"chain {chain}_{number} {{"
            yield from (f"{line} goto {does}" for line in lines)
            yield "}"
        for link in pair.links:
            leaving.setdefault(place_of(link), f"goto leave_{number}")
            for prefix in of_version(4, pair.subnets.values()):
                arriving[pair.side].setdefault(f'"{link.interface}" . {prefix}', f"goto arrive_{number}")
    # What a firewall refuses is gone by then.
    yield f"chain leave {{\n{DUPLICATION}"
    yield f"{WHOLE} oifname . rt nexthop vmap {{ {_map_of(leaving)} }}\n}}"
    yield f"chain arrive {{\n{DEDUPLICATION}"
    for side, end in (("a", "daddr"), ("b", "saddr")):
        if arriving[side]:
            yield f"{WHOLE} ip id != 0 iifname . ip {end} vmap {{ {_map_of(arriving[side])} }}"
    yield "}\n}"


def _map_of(items: Mapping[str, str]) -> str:
    """Return the elements of a map for nft."""
    return ", ".join(f"{key} : {value}" for key, value in items.items())


@cache
def numbering() -> str:
    """Return the rule that gives each datagram the next number, never 0; empty where the kernel permits none.

    nft 1.0 makes four bytes of it, of which it writes the first two: there the number must stand in those.
    """
    rule = "ip id set numgen inc mod 65535 offset 1"
    chain = f"table ip {TABLE} {{\nchain copy {{\n{rule}\n}}\n}}\n"
    try:
        read = _nft(chain, "--check", "--debug=netlink")
    except OSError as error:
        if "not permitted" not in str(error):
            raise
        logger.warning("packet duplication is disabled: packets cannot be modified in a user namespace")
        return ""
    return f"{rule} << 16" if "hton(reg 1, 4" in read else rule


def _nft(text: str, *options: str) -> str:
    return nft(*options, "-f", "-", text=text)
