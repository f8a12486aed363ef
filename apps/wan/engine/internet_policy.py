"""The Internet access settings of a site pair, as the portal and the agent both validate them."""

import contextlib
from collections.abc import Mapping
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network
from typing import Final

from apps.wan.engine.traffic_classes import SWITCHES, Match, parse_match
from nfvportal.lib.checks import choice_of, flag_of, list_of, object_of
from nfvportal.lib.errors import InvalidInputError

UNMANAGED, LOCAL, HEADQUARTERS, OFF = "unmanaged", "local", "headquarters", "off"
MODES: Final = (LOCAL, HEADQUARTERS, OFF)
DEFAULT_TARGETS: Final = ("1.1.1.1", "8.8.8.8", "9.9.9.9")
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


@dataclass(frozen=True, slots=True)
class ClassAccess:
    """A traffic class with its own Internet access mode."""

    mode: str
    match: tuple[Match, ...]


@dataclass(frozen=True, slots=True)
class InternetPolicy:
    """How a branch reaches the Internet. A headquarters gets a policy only if it must translate addresses.

    Args:
        mode: for traffic that none of ``classes`` matches.
        targets: addresses that are pinged through each provider.
        inbound: ports of the gateway, and source prefixes, that are accepted from providers.
        adds_default_route: whether ``0.0.0.0/0`` is routed to the headquarters although it is no remote prefix.
        remote_prefixes: for a headquarters, the destinations that it does not translate.
    """

    mode: str
    classes: tuple[ClassAccess, ...] = ()
    targets: tuple[str, ...] = ()
    inbound: tuple[Match, ...] = ()
    adds_default_route: bool = False
    remote_prefixes: tuple[str, ...] = ()

    def uses(self, mode: str) -> bool:
        """Whether any traffic has this mode."""
        return mode == self.mode or any(each.mode == mode for each in self.classes)


def parse_policy(value: object) -> InternetPolicy:
    """Return the ``internet`` entry of a pair's spec. Like all parsers here, it raises ``InvalidInputError``."""
    item = object_of("internet", value)
    classes = list_of("internet.classes", item.get("classes", []), 0, len(SWITCHES))
    return InternetPolicy(
        mode=choice_of("internet.mode", item.get("mode"), MODES),
        classes=tuple(_class_access(f"internet.classes[{at}]", each) for at, each in enumerate(classes)),
        targets=parse_targets("internet.targets", item.get("targets", [])),
        inbound=parse_inbound("internet.inbound", item.get("inbound", []), MAX_MATCHES),
        adds_default_route=flag_of("internet.adds_default_route", item.get("adds_default_route", False)),
        remote_prefixes=_prefixes("internet.remote_prefixes", item.get("remote_prefixes", [])),
    )


def _prefixes(field: str, value: object) -> tuple[str, ...]:
    items = list_of(field, value, 0, MAX_MATCHES)
    try:
        return tuple(str(IPv4Network(str(item))) for item in items)
    except ValueError as error:
        raise InvalidInputError(field, "must be IPv4 prefixes like 10.20.0.0/24") from error


def _class_access(field: str, value: object) -> ClassAccess:
    item = object_of(field, value)
    matches = list_of(f"{field}.match", item.get("match"), 1, MAX_MATCHES)
    mode = choice_of(f"{field}.mode", item.get("mode"), MODES)
    return ClassAccess(mode, tuple(parse_match(f"{field}.match", text) for text in matches))


def parse_class_modes(field: str, value: object) -> Mapping[str, str]:
    """Return the mode of each class in a list such as ``["voice=headquarters"]``."""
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
    return tuple(_target(field, item) for item in list_of(field, value, 0, MAX_TARGETS))


def _target(field: str, item: object) -> str:
    with contextlib.suppress(ValueError):
        address = IPv4Address(str(item))
        is_local = address.is_loopback or address.is_link_local or address.is_unspecified
        if not (is_local or address.is_multicast or address.is_reserved):
            return str(address)
    raise InvalidInputError(field, f"{item!r:.70} must be the IPv4 address of a remote host, like 192.0.2.6")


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
