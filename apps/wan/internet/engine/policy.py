"""The Internet access settings of a gateway, as the portal and the agent both validate them.

Each parser raises ``InvalidInputError``.
"""

import contextlib
from collections.abc import Mapping, Sequence
from ipaddress import IPv6Network, ip_address
from typing import Final

from apps.wan.qos.engine.traffic_classes import SWITCHES, Match, parse_match
from nfvportal.common.checks import list_of
from nfvportal.common.errors import InvalidInputError

UNMANAGED, LOCAL, HEADQUARTERS, OFF = "unmanaged", "local", "headquarters", "off"
MODES: Final = (LOCAL, HEADQUARTERS, OFF)
# Local break-out, because no headquarters is reachable.
FALLBACK: Final = "fallback"
MAX_TARGETS, MAX_INBOUND, MAX_MATCHES = 4, 64, 256
# Never forwarded to a provider: RFC 1918, 6598, 3927 and 4193.
PRIVATE: Final = (
    "10.0.0.0/8",
    "172.16.0.0/12",
    "192.168.0.0/16",
    "100.64.0.0/10",
    "169.254.0.0/16",
    "fc00::/7",
)
_GLOBAL_IPV6: Final = IPv6Network("2000::/3")
_SAME_OVER_IPV6: Final = {
    "1.1.1.1": "2606:4700:4700::1111",
    "8.8.8.8": "2001:4860:4860::8888",
    "9.9.9.9": "2620:fe::fe",
}


def parse_class_modes(field: str, value: object) -> Mapping[str, str]:
    """Return each class's mode in a list such as ``["voice=headquarters"]``."""
    modes = {}
    for item in list_of(field, value, 0, len(SWITCHES)):
        name, _, mode = str(item).partition("=")
        if name not in SWITCHES or mode not in MODES:
            choices = f"a class ({', '.join(SWITCHES)}) and a mode ({', '.join(MODES)})"
            raise InvalidInputError(field, f"{item!r:.70} must be {choices}, like voice=headquarters")
        if name in modes:
            raise InvalidInputError(field, f"{name} is listed twice")
        modes[name] = mode
    return modes


def parse_targets(field: str, value: object) -> tuple[str, ...]:
    """Return the addresses of a list of health check targets."""
    targets = tuple(parse_target(field, item) for item in list_of(field, value, 0, MAX_TARGETS))
    if targets and all(":" in each for each in targets):
        raise InvalidInputError(field, "must have an IPv4 address too")
    return targets


def parse_target(field: str, item: object) -> str:
    """Return the address of one."""
    with contextlib.suppress(ValueError):
        address = ip_address(str(item))
        is_local = address.is_loopback or address.is_link_local or address.is_unspecified
        is_routed = address.version == 4 or (address in _GLOBAL_IPV6 and "%" not in str(item))
        if is_routed and not (is_local or address.is_multicast or address.is_reserved):
            return str(address)
    limit = "must be the IPv4 address of a remote host, like 192.0.2.6, or a global IPv6 address"
    raise InvalidInputError(field, f"{item!r:.70} {limit}")


def ipv6_targets(targets: Sequence[str], targets6: Sequence[str]) -> Sequence[str]:
    """Return what to ping over IPv6: without such targets, those public resolvers that are pinged over IPv4 anyway.

    >>> ipv6_targets(["9.9.9.9", "192.0.2.6"], []), ipv6_targets(["9.9.9.9"], ["2001:db8::6"])
    (['2620:fe::fe'], ['2001:db8::6'])
    """
    return targets6 or [_SAME_OVER_IPV6[each] for each in targets if each in _SAME_OVER_IPV6]


def parse_inbound(field: str, value: object, most: int = MAX_INBOUND) -> tuple[Match, ...]:
    """Return the ports and source prefixes of a list of inbound exceptions."""
    return tuple(_exception(field, item) for item in list_of(field, value, 0, most))


def _exception(field: str, item: object) -> Match:
    with contextlib.suppress(InvalidInputError):
        match = parse_match(field, item)
        if match.kind not in ("dscp", "name"):
            return match
    limit = "must be ports like tcp:443 or udp:500-510, or a source prefix like 198.51.100.0/24"
    raise InvalidInputError(field, f"{item!r:.70} {limit}")
