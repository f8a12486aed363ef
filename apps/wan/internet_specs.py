"""The part of a gateway's spec that configures Internet access."""

from collections.abc import Mapping
from ipaddress import IPv4Network, collapse_addresses
from typing import Any

from apps.wan.engine.addresses import EVERYWHERE, of_version
from apps.wan.engine.internet_policy import (
    DEFAULT_TARGETS,
    HEADQUARTERS,
    LOCAL,
    PRIVATE,
    UNMANAGED,
    parse_class_modes,
)
from apps.wan.engine.traffic_classes import CLASSES
from apps.wan.formats.gateway_spec import MAX_LISTED
from apps.wan.models import SitePair
from nfvportal.inventory.models import Link


def is_internet_link(link: Link) -> bool:
    """Whether a link is a WireGuard tunnel, so that its underlay leads to an Internet provider."""
    return link.tunnel_port is not None and not link.is_trusted


def effective_mode(pair: SitePair) -> str:
    """Return the site's mode. The remote prefix ``0.0.0.0/0`` takes precedence over local break-out."""
    if pair.internet_access == LOCAL and EVERYWHERE[4] in pair.remote_prefixes:
        return HEADQUARTERS
    return pair.internet_access or UNMANAGED


def class_modes(pair: SitePair) -> Mapping[str, str]:
    """Return the traffic classes that have their own mode."""
    return parse_class_modes("internet_classes", pair.internet_classes)


def uses_mode(pair: SitePair, mode: str) -> bool:
    """Whether any Internet traffic of a managed branch has this mode."""
    own = effective_mode(pair)
    return own != UNMANAGED and mode in (own, *class_modes(pair).values())


def internet_spec(pair: SitePair, side: str) -> dict[str, Any]:
    """Return the entries that one side's spec of a pair gains; see ``InternetPolicy``."""
    mode, is_backhauled = effective_mode(pair), uses_mode(pair, HEADQUARTERS)
    if side == "b" or mode == UNMANAGED:
        hub = {"mode": HEADQUARTERS, "remote_prefixes": of_version(4, pair.remote_prefixes)}
        return {"internet": hub} if is_backhauled else {}
    modes = class_modes(pair)
    policy = {
        "mode": mode,
        "classes": [
            {"mode": modes[each.name], "match": [*pair.matches_of(each.name), *each.match]}
            for each in CLASSES
            if each.name in modes
        ],
        "targets": pair.internet_targets or list(DEFAULT_TARGETS),
        "inbound": [*pair.internet_inbound, *(["tcp:22"] if pair.internet_allows_ssh else [])],
        "adds_default_route": is_backhauled and EVERYWHERE[4] not in pair.remote_prefixes,
    }
    return {"internet": policy}


def needs_proxy(pair: SitePair) -> bool:
    """Whether the TCP proxy runs: for all traffic, or only to bond Internet access through the headquarters."""
    return pair.has_tcp_proxy or (uses_mode(pair, HEADQUARTERS) and EVERYWHERE[4] not in pair.tcp_bypass)


def proxy_bypass(pair: SitePair, side: str, prefixes: list[str]) -> list[str]:
    """Return the prefixes that bypass the proxy: these, and all sites if it runs only for Internet access."""
    if pair.has_tcp_proxy:
        return prefixes
    if side == "b":
        return [EVERYWHERE[4]]
    internal = set(of_version(4, [*prefixes, *PRIVATE, *pair.remote_prefixes])) - {EVERYWHERE[4]}
    return [str(network) for network in collapse_addresses(map(IPv4Network, internal))][:MAX_LISTED]
