"""The part of a gateway's spec that configures Internet access."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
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
from apps.wan.internet.portal.models import WanSettings
from apps.wan.pairs.portal.models import SitePair
from apps.wan.qos.engine.traffic_classes import CLASSES, OTHER, Match, TrafficClass, parse_match
from apps.wan.shared.engine.addresses import EVERYWHERE, of_version
from nfvportal.portal.inventory.models import Link


def is_internet_link(link: Link) -> bool:
    """Whether a link is a WireGuard tunnel, so that its underlay leads to an Internet provider."""
    return link.tunnel_port is not None and not link.is_trusted


@dataclass(frozen=True, slots=True)
class Access:
    """The Internet access of a gateway.

    Args:
        has_default_route: whether ``0.0.0.0/0`` is a remote prefix, which takes precedence over local break-out.
    """

    settings: WanSettings
    has_default_route: bool = False

    @property
    def mode(self) -> str:
        """The mode of all traffic whose class has none of its own."""
        mode = self.settings.internet_access or UNMANAGED
        return HEADQUARTERS if mode == LOCAL and self.has_default_route else mode

    @property
    def class_modes(self) -> Mapping[str, str]:
        """The traffic classes that have their own mode."""
        return parse_class_modes("internet_classes", self.settings.internet_classes)

    def uses(self, mode: str) -> bool:
        """Whether any Internet traffic of a managed gateway has this mode."""
        return self.settings.is_managed and mode in (self.mode, *self.class_modes.values())

    @property
    def falls_back(self) -> bool:
        """Whether the gateway breaks out locally while it reaches no headquarters."""
        return bool(self.settings.internet_fallback) and self.uses(HEADQUARTERS)

    @property
    def policy(self) -> InternetPolicy | None:
        """What the gateway gets; ``None`` if it is unmanaged."""
        if not self.settings.is_managed:
            return None
        modes = self.class_modes
        own = (each for each in CLASSES if each.name in modes)
        return InternetPolicy(
            self.mode,
            tuple(ClassAccess(modes[each.name], class_matches(self.settings, each)) for each in own),
            self.settings.targets_of(4),
            falls_back=self.falls_back,
            balances=self.settings.internet_balances,
            targets6=self.settings.targets_of(6),
        )


def pair_access(pair: SitePair) -> Access:
    """Return the Internet access of a branch, as far as it concerns one of its site pairs."""
    return Access(pair.branch, EVERYWHERE[4] in pair.remote_prefixes)


def gateway_access(settings: WanSettings, pairs: Iterable[SitePair]) -> Access:
    """Return the Internet access of a gateway, given at least the pairs at which it is the branch."""
    own = [pair for pair in pairs if pair.gateway_a_id == settings.gateway_id and pair.carries_internet]
    first = min(own, key=lambda pair: pair.headquarters_rank, default=None)
    return Access(settings, first is not None and EVERYWHERE[4] in first.remote_prefixes)


def uses_mode(pair: SitePair, mode: str) -> bool:
    """Whether a pair belongs with Internet traffic of this mode."""
    return pair.carries_internet and pair_access(pair).uses(mode)


def class_matches(settings: WanSettings, each: TrafficClass) -> tuple[Match, ...]:
    """Return a gateway's additional matches of a traffic class, and the built-in ones."""
    return tuple(_match(text) for text in (*settings.matches_of(each.name), *each.match))


def enabled_classes(settings: WanSettings) -> list[TrafficClass]:
    """Return the classes that have queues, most urgent first."""
    names = settings.traffic_classes
    return [each for each in CLASSES if names and each.name in (*names, OTHER)]


@lru_cache(maxsize=4096)  # a headquarters' spec has the built-in ones for every branch
def _match(text: str) -> Match:
    return parse_match("class_matches", text)


def internet_policy(pair: SitePair, side: str) -> InternetPolicy | None:
    """Return the policy for one side of a pair; ``None`` if that side needs none."""
    access = pair_access(pair)
    is_backhauled = access.uses(HEADQUARTERS)
    if side == "b":
        untranslated = tuple(of_version(4, pair.remote_prefixes))
        return InternetPolicy(HEADQUARTERS, remote_prefixes=untranslated) if is_backhauled else None
    policy = access.policy
    return policy and replace(policy, adds_default_route=is_backhauled and not access.has_default_route)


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
