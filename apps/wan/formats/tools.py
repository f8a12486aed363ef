"""The arguments of a gateway's diagnostic tools, which portal and agent check alike, and the tools' limits."""

import re
from dataclasses import dataclass
from typing import Annotated, Final

from nfvportal.common.checks import flag_of
from nfvportal.common.inputs.config_text import interface_of
from nfvportal.common.inputs.records import address, or_empty, pattern, text, whole, word
from nfvportal.common.name_lists import parse_name

MAX_CAPTURE_S, MAX_CAPTURE_BYTES, CAPTURE_PART_BYTES = 60, 4_000_000, 128_000
# In each direction.
SPEED_TEST_S: Final = 5
LOOKUP_WITHIN_S: Final = 25
_HOST: Final = pattern(
    re.compile(r"(?=.{1,253}$)(\w[\w-]{0,62}\.)*\w[\w-]{0,62}\.?|[0-9a-fA-F.:]{2,45}", re.ASCII),
    "an IP address or a DNS name",
)


@dataclass(frozen=True, slots=True)
class Lookup:
    """A traceroute or a DNS lookup. Without an ``uplink``, the gateway's own routes and name servers apply."""

    target: Annotated[str, _HOST]
    uplink: Annotated[str, or_empty(interface_of)] = ""


@dataclass(frozen=True, slots=True)
class SpeedTest:
    """A speed test. The headquarters returns the ``port`` on which it waits for the branch."""

    link: Annotated[str, word(64)]
    port: Annotated[int, whole(0, 65_535)] = 0


@dataclass(frozen=True, slots=True)
class Capture:
    """A packet capture. ``host`` and ``port`` select packets by either end."""

    interface: Annotated[str, interface_of]
    duration_s: Annotated[int, whole(1, MAX_CAPTURE_S)] = 10
    host: Annotated[str, or_empty(address(4, 6))] = ""
    port: Annotated[int, whole(0, 65_535)] = 0
    has_payload: Annotated[bool, flag_of] = False


@dataclass(frozen=True, slots=True)
class HostLookup:
    """A name to resolve as a host would get it."""

    source: Annotated[str, address(4, 6)]
    name: Annotated[str, parse_name]


@dataclass(frozen=True, slots=True)
class HostResolution:
    """Its result. Without an address, ``entry`` has what blocks the name, and ``rule`` what limits the host."""

    status: Annotated[str, text(20)]
    first_address: Annotated[str, or_empty(address(4, 6))] = ""
    entry: Annotated[str, text(1000)] = ""
    rule: Annotated[str, text(200)] = ""
