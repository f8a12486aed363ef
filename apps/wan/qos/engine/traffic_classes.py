"""Kinds of traffic: how packets of each are known, and what they get of a link that is full.

A link's rate is shared out by ``share``; what one kind leaves goes to the others, in the order of the table. So a call
waits for nobody, and a backup gets whatever nobody else wants, but never nothing.
"""

import contextlib
import re
from collections.abc import Iterable
from dataclasses import dataclass
from ipaddress import ip_network
from typing import Final, Literal, cast

from nfvportal.common.errors import InvalidInputError

MATCH: Final = re.compile(r"(dscp|udp|tcp):([0-9]{1,5})(?:-([0-9]{1,5}))?")
NAME: Final = re.compile(r"name:((?:[a-z0-9_-]{1,63}\.){0,10}[a-z0-9-]{1,63})")
HIGHEST: Final = {"dscp": 63, "udp": 65_535, "tcp": 65_535}
MatchKind = Literal["dscp", "udp", "tcp", "prefix", "prefix6", "name"]


@dataclass(frozen=True, slots=True)
class TrafficClass:
    """One kind of traffic.

    Args:
        words: what it is, for people.
        match: how its packets are known, see ``parse_match``.
        share: of a link's rate that it gets at least; all together 1.
    """

    name: str
    words: str
    match: tuple[str, ...]
    share: float


# TABLE: the ready classes, most urgent first. What belongs to none that is switched on is ``other``.
CLASSES: Final = (
    TrafficClass(
        "voice",
        "VoIP and video conferencing",
        # EF, VOICE-ADMIT, CS5 and AF4x of RFC 4594; SIP, STUN, and the usual ports of RTP.
        ("dscp:46", "dscp:44", "dscp:40", "dscp:34-38", "udp:3478-3481", "udp:5060-5061", "udp:16384-32767"),
        0.3,
    ),
    TrafficClass(
        "interactive",
        "Remote desktops, SSH, DNS",
        # CS3, AF3x, CS4 and AF2x; SSH, Telnet, DNS, RDP, Citrix, VNC.
        ("dscp:18-32", "tcp:22-23", "udp:53", "tcp:53", "tcp:3389", "udp:3389", "tcp:1494", "tcp:5900"),
        0.25,
    ),
    TrafficClass("other", "All other traffic", (), 0.25),
    TrafficClass(
        "bulk",
        "File shares, mail, updates",
        # AF1x; FTP, SMTP, SMB, NFS.
        ("dscp:10-14", "tcp:20-21", "tcp:25", "tcp:139", "tcp:445", "tcp:2049"),
        0.15,
    ),
    TrafficClass(
        "backup",
        "Backups, lowest priority",
        # CS1 and LE (RFC 8622); rsync, Bacula, Proxmox, NetBackup, NDMP.
        ("dscp:8", "dscp:1", "tcp:873", "tcp:9101-9103", "tcp:8007", "tcp:13724", "tcp:10000"),
        0.05,
    ),
)
OTHER: Final = "other"
VOICE: Final = CLASSES[0].name
COPIES: Final = ("never", "doubtful", "always")
"""When datagrams of a class travel on a second link, too: ``doubtful``, while theirs pauses or worse."""
SWITCHES: Final = tuple(each.name for each in CLASSES if each.name != OTHER)
"""What people switch on."""


@dataclass(frozen=True, slots=True, order=True)
class Match:
    """Packets that a class takes: from ``first`` to ``last`` DSCP value, port or address, whichever end has it.

    Or those of the addresses that a ``name`` has, and all names below it.
    """

    kind: MatchKind
    first: int
    last: int
    name: str = ""

    def to_json(self) -> str:
        """Return the text that ``parse_match`` reads.

        >>> [parse_match("", text).to_json() for text in ("udp:5-9", "dscp:46", "name:a.b", "::/0", "10.0.0.0/8")]
        ['udp:5-9', 'dscp:46', 'name:a.b', '::/0', '10.0.0.0/8']
        """
        if self.kind == "name":
            return f"name:{self.name}"
        if self.kind in HIGHEST:
            return f"{self.kind}:{self.first}" + (f"-{self.last}" if self.last != self.first else "")
        size_bytes = 16 if self.kind == "prefix6" else 4
        return str(
            ip_network(
                (self.first.to_bytes(size_bytes), 8 * size_bytes - (self.last - self.first).bit_length())
            )
        )


def parse_match(field: str, text: object) -> Match:
    """Return the match of ``udp:5060-5061``, ``tcp:22``, ``dscp:46``, ``name:example.com`` or ``10.2.0.7/32``.

    Raises:
        InvalidInputError: it is nothing of the kind; names the field.

    >>> parse_match("match", "udp:5060-5061")
    Match(kind='udp', first=5060, last=5061, name='')
    """
    found = MATCH.fullmatch(text) if isinstance(text, str) else None
    if found is not None:
        kind, first, last = found[1], int(found[2]), int(found[3] or found[2])
        if first <= last <= HIGHEST[kind] and (first or kind == "dscp"):
            return Match(cast("MatchKind", kind), first, last)  # the expression knows no other
    elif isinstance(text, str) and (named := NAME.fullmatch(text.lower())):
        return Match("name", 0, 0, named[1])
    elif isinstance(text, str) and "/" in text:
        with contextlib.suppress(ValueError):
            return prefix_match(text)
    raise InvalidInputError(
        field, "must be like udp:5060-5061, tcp:22, dscp:46, name:example.com or 10.2.0.7/32"
    )


def prefix_match(prefix: str | bytes) -> Match:
    """Return the match of a prefix, or of an address as packets have it."""
    network = ip_network(prefix)
    return Match("prefix6" if network.version == 6 else "prefix", int(network[0]), int(network[-1]))


def ranges_of(matches: Iterable[Match], kind: MatchKind) -> list[tuple[int, int]]:
    """Return what matches of one kind take together, ascending; no two ranges overlap.

    >>> ranges_of([Match("udp", 5, 9), Match("udp", 7, 12), Match("tcp", 1, 1), Match("udp", 1, 1)], "udp")
    [(1, 1), (5, 12)]
    """
    ranges: list[tuple[int, int]] = []
    for match in sorted(match for match in matches if match.kind == kind):
        if ranges and match.first <= ranges[-1][1]:
            ranges[-1] = ranges[-1][0], max(ranges[-1][1], match.last)
        else:
            ranges.append((match.first, match.last))
    return ranges
