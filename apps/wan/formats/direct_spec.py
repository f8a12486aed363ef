"""Direct tunnels between branches in the spec of a gateway."""

from dataclasses import dataclass
from ipaddress import IPv4Network
from typing import Annotated, Final

from apps.wan.formats.pair_spec import MAX_LEARNED, MAX_PAIR_NUMBER, MAX_SUBNETS, WIREGUARD_KEY
from nfvportal.common.checks import flag_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.records import (
    OMIT,
    items,
    number,
    or_empty,
    pattern,
    prefix,
    record,
    whole,
    word,
)
from nfvportal.common.inputs.records import address as address_of

DIRECT_INTERFACE: Final = "nfvdirect"
# Inside the tunnels; at a headquarters, which tells a branch its public port; and of WireGuard at a branch.
DIRECT_PROBE_PORT, REFLECTOR_PORT, DIRECT_PORT = 31_817, 31_818, 31_819
# Reserved addresses, which no site has.
PROBE_NETWORK: Final = IPv4Network("240.78.0.0/16")
MAX_PEERS, MAX_WANTED = 16, 32
IDLE_S: Final = 300
IDLE_RANGE_S: Final = (10, 86_400)
# What a gateway reports of a peer.
DIRECT, CONNECTING, NO_ANSWER, FAILED, IDLE = "direct", "connecting", "no answer", "failed", "idle"
_PREFIXES: Final = items(prefix(4), 0, MAX_LEARNED + MAX_SUBNETS)


def probe_address(number: int) -> str:
    """Return a branch's address inside the tunnels."""
    return str(PROBE_NETWORK[number])


def check_idle_time(text: str) -> str:
    """Return a number of seconds. Raises ``InvalidInputError``."""
    low_s, high_s = IDLE_RANGE_S
    if not (text.isascii() and text.isdigit() and low_s <= int(text) <= high_s):
        raise InvalidInputError("", f"must be a whole number from {low_s} to {high_s}")
    return text


@dataclass(frozen=True, slots=True)
class DirectPeer:
    """Another branch that hosts exchange traffic with. Without ``identity``, its public key, it gets no tunnel.

    Args:
        number: that of its first site pair.
        attempt: changes at both ends when they shall dial again.
    """

    number: Annotated[int, whole(1, MAX_PAIR_NUMBER)]
    name: Annotated[str, word(64)]
    prefixes: Annotated[tuple[str, ...], _PREFIXES]
    identity: Annotated[str, pattern(WIREGUARD_KEY, "a public key of WireGuard, or empty"), OMIT] = ""
    host: Annotated[str, or_empty(address_of(4)), OMIT] = ""
    port: Annotated[int, whole(1, 65_535), OMIT] = DIRECT_PORT
    attempt: Annotated[int, whole(0, 2**31), OMIT] = 0
    interval_ms: Annotated[float, number(1, 1000), OMIT] = 10.0
    multiplier: Annotated[int, whole(2, 50), OMIT] = 3


@dataclass(frozen=True, slots=True)
class DirectSpec:
    """A gateway's part in direct tunnels. All but the first two fields exist only while it has peers.

    Args:
        reflects: it is a headquarters whose branches may build them.
        others: it is such a branch, and the other branches are within these prefixes.
        number, prefixes: its own, as its peers know them.
        link: the tunnels use the line of this link.
    """

    reflects: Annotated[bool, flag_of, OMIT] = False
    others: Annotated[tuple[str, ...], _PREFIXES, OMIT] = ()
    idle_s: Annotated[int, whole(*IDLE_RANGE_S), OMIT] = IDLE_S
    number: Annotated[int, whole(0, MAX_PAIR_NUMBER), OMIT] = 0
    prefixes: Annotated[tuple[str, ...], _PREFIXES, OMIT] = ()
    link: Annotated[str, or_empty(word(64)), OMIT] = ""
    peers: Annotated[tuple[DirectPeer, ...], items(record(DirectPeer), 0, 2 * MAX_PEERS), OMIT] = ()

    @property
    def tunnels(self) -> list[DirectPeer]:
        """The peers that get a tunnel."""
        return [each for each in self.peers if each.identity]

    @property
    def ports(self) -> list[int]:
        """The UDP ports that it needs from providers."""
        return [REFLECTOR_PORT] * self.reflects + [DIRECT_PORT] * bool(self.tunnels)


NO_DIRECT: Final = DirectSpec()
