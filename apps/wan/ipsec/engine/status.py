"""The state of a tunnel, from strongSwan's log and from the traffic selectors that were negotiated."""

import re
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from enum import StrEnum, auto
from ipaddress import IPv4Network, collapse_addresses
from itertools import product
from typing import Annotated, Final, NamedTuple

from nfvportal.common.checks import flag_of
from nfvportal.common.inputs.records import OMIT, items, member, prefix, text, whole

MAX_DETAIL: Final = 300
MAX_LEARNED: Final = 100


class Cause(StrEnum):
    """Why a tunnel does not carry all that it should."""

    NONE = ""
    NO_RESPONSE = auto()
    IKE_PROPOSAL = auto()
    AUTHENTICATION = auto()
    ESP_PROPOSAL = auto()
    NETWORKS = auto()
    REJECTED = auto()
    BGP = auto()
    NO_UPLINK = auto()
    GATEWAY = auto()


_LOG_LINES: Final = {
    Cause.NO_RESPONSE: "giving up after \\d+ retransmits",
    Cause.IKE_PROPOSAL: "received NO_PROPOSAL_CHOSEN notify error|received proposals unacceptable",
    Cause.AUTHENTICATION: "received AUTHENTICATION_FAILED notify|.*but MAC mismatched|no shared key found"
    "|no trusted .* public key found|constraint check failed|selected peer config .* unacceptable",
    Cause.ESP_PROPOSAL: "received NO_PROPOSAL_CHOSEN notify, no CHILD_SA|no acceptable proposal found",
    Cause.NETWORKS: "received (TS_UNACCEPTABLE|SINGLE_PAIR_REQUIRED) notify|traffic selectors .* unacceptable"
    "|no acceptable traffic selectors|error installing route with policy",
    Cause.GATEWAY: "unable to install .* in kernel|no private key found",
    Cause.REJECTED: "received \\S+ notify( error|, no CHILD_SA built)",
}


@dataclass(frozen=True, slots=True)
class TunnelStatus:
    """What a gateway reports about a tunnel. One that is down without a cause is still connecting.

    Args:
        detail: the line of the log, the networks or the error behind the cause.
        algorithms: of the child SA.
        learned: the prefixes that BGP brings through it.
    """

    number: Annotated[int, whole(1, 10**7)]
    is_up: Annotated[bool, flag_of] = False
    cause: Annotated[Cause, member(Cause), OMIT] = Cause.NONE
    detail: Annotated[str, text(MAX_DETAIL), OMIT] = ""
    uplink: Annotated[str, text(15), OMIT] = ""
    algorithms: Annotated[str, text(100), OMIT] = ""
    learned: Annotated[tuple[str, ...], items(prefix(4), 0, MAX_LEARNED), OMIT] = ()


class Selectors(NamedTuple):
    """The traffic selectors of a child SA, as strongSwan lists them."""

    local: Collection[str]
    remote: Collection[str]

    def touches(self, local: str, remote: str) -> bool:
        """Whether it carries some traffic between two prefixes."""
        return all(
            any(each.overlaps(IPv4Network(wanted)) for each in _networks(side))
            for wanted, side in zip((local, remote), self, strict=True)
        )

    def covers(self, local: str, remote: str) -> bool:
        """Whether it carries all traffic between two prefixes."""
        return all(
            any(each.supernet_of(IPv4Network(wanted)) for each in collapse_addresses(_networks(side)))
            for wanted, side in zip((local, remote), self, strict=True)
        )


def _networks(selectors: Iterable[str]) -> list[IPv4Network]:
    """Leave out those that are limited to a protocol, and ranges."""
    return [IPv4Network(each) for each in selectors if re.fullmatch(r"[0-9.]+/\d+", each)]


def cause_of(log_line: str) -> Cause:
    """Return the failure that a line of strongSwan's log reports, if any."""
    return next((cause for cause, start in _LOG_LINES.items() if re.match(start, log_line)), Cause.NONE)


def uncovered(children: Collection[Selectors], local: Iterable[str], remote: Iterable[str]) -> list[str]:
    """Return the pairs of prefixes that no child SA carries in full.

    >>> uncovered([Selectors(["0.0.0.0/0"], ["10.8.0.0/24"])], ["10.1.0.0/24"], ["10.8.0.0/24", "10.9.0.0/24"])
    ['10.1.0.0/24 to 10.9.0.0/24']
    """
    return [
        f"{near} to {far}"
        for near, far in product(local, remote)
        if not any(child.covers(near, far) for child in children)
    ]
