"""The part of a gateway's spec that configures Internet access."""

from collections.abc import Mapping
from functools import lru_cache
from ipaddress import collapse_addresses, ip_network

from apps.wan.formats.pair_spec import MAX_LISTED, ClassAccess, InternetPolicy
from apps.wan.internet.engine.policy import (
    HEADQUARTERS,
    LOCAL,
    PRIVATE,
    UNMANAGED,
    parse_class_modes,
)
from apps.wan.pairs.portal.models import SitePair
from apps.wan.qos.engine.traffic_classes import CLASSES, Match, TrafficClass, parse_match
from apps.wan.shared.engine.addresses import EVERYWHERE, of_version
from nfvportal.portal.inventory.models import Link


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


def falls_back(pair: SitePair) -> bool:
    """Whether the branch breaks out locally while it reaches no headquarters."""
    return pair.internet_fallback and uses_mode(pair, HEADQUARTERS)


def class_matches(pair: SitePair, each: TrafficClass) -> tuple[Match, ...]:
    """Return the pair's additional matches of a traffic class, and the built-in ones."""
    return tuple(_match(text) for text in (*pair.matches_of(each.name), *each.match))


@lru_cache(maxsize=4096)  # a headquarters' spec has the built-in ones for every branch
def _match(text: str) -> Match:
    return parse_match("class_matches", text)


def internet_policy(pair: SitePair, side: str) -> InternetPolicy | None:
    """Return the policy for one side of a pair; ``None`` if that side needs none."""
    mode, is_backhauled = effective_mode(pair), uses_mode(pair, HEADQUARTERS)
    if side == "b" or mode == UNMANAGED:
        untranslated = tuple(of_version(4, pair.remote_prefixes))
        return InternetPolicy(HEADQUARTERS, remote_prefixes=untranslated) if is_backhauled else None
    modes = class_modes(pair)
    return InternetPolicy(
        mode,
        tuple(
            ClassAccess(modes[each.name], class_matches(pair, each)) for each in CLASSES if each.name in modes
        ),
        pair.effective_targets,
        adds_default_route=is_backhauled and EVERYWHERE[4] not in pair.remote_prefixes,
        falls_back=falls_back(pair),
        balances=pair.internet_balances,
    )


def needs_proxy(pair: SitePair) -> bool:
    """Whether the TCP proxy runs: for all traffic, or only to bond Internet access through the headquarters."""
    return pair.has_tcp_proxy or (uses_mode(pair, HEADQUARTERS) and EVERYWHERE[4] not in pair.tcp_bypass)


def proxy_bypass(pair: SitePair, side: str, prefixes: list[str], version: int = 4) -> list[str]:
    """Return the prefixes that bypass the proxy: these, and all sites if it runs only for Internet access."""
    if pair.has_tcp_proxy:
        return of_version(version, prefixes)
    if side == "b":
        return [EVERYWHERE[version]]
    internal = set(of_version(version, [*prefixes, *PRIVATE, *pair.remote_prefixes])) - {EVERYWHERE[version]}
    networks = collapse_addresses(map(ip_network, internal))  # type: ignore[type-var]  # of one version
    return [str(network) for network in networks][:MAX_LISTED]
