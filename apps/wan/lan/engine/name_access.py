"""Which names the hosts of a network may resolve at their gateway.

A query for a public name carries data to the Internet, so a host gets those only if its rules let it reach the
Internet. Internal names are for hosts that reach the site; an Internet-only network never gets them.
"""

from collections.abc import Callable, Sequence
from enum import IntFlag
from ipaddress import ip_network
from typing import Final

from apps.wan.internet.engine.policy import PRIVATE
from apps.wan.shared.engine.site_prefixes import containing, is_default_route
from apps.wan.zones.engine.rules import INTERNET_ONLY, ISOLATED, TRUSTED, Endpoint, ZoneRule

DNS_PORT: Final = 53


class Access(IntFlag):
    """The names that a host gets."""

    NONE = 0
    INTERNAL = 1
    PUBLIC = 2
    ALL = 3


def covers_dns(rule: ZoneRule, protocol: str) -> bool:
    """Whether a rule's services include DNS over UDP or TCP."""
    ranges = ((ports or "0-65535").split("-") for own, ports in rule.services if own == protocol)
    return not rule.services or any(int(ends[0]) <= DNS_PORT <= int(ends[-1]) for ends in ranges)


def name_access(
    network: str,
    zone: str,
    prefixes: Sequence[str],
    rules: Sequence[ZoneRule],
    prefixes_of: Callable[[Endpoint], Sequence[str]],
) -> dict[str, Access]:
    """Return source prefix -> access. The first that contains a host applies; the last is empty, for all others.

    >>> from apps.wan.zones.engine.rules import rules_of
    >>> rules = rules_of(["allow 10.1.0.7 to internet udp:123"])
    >>> name_access("cameras", ISOLATED, ["10.1.0.0/24"], rules, lambda source: [source.value])
    {'10.1.0.7/32': <Access.PUBLIC: 2>, '': <Access.NONE: 0>}
    """
    whole = (Endpoint("any"), Endpoint("zone", zone), Endpoint("network", network))
    sources = [prefixes_of(each.source) for each in rules]
    within = {each for own in sources for each in own if containing(each, prefixes) not in ("", each)}

    def access_of(prefix: str) -> Access:
        pairs = zip(rules, sources, strict=True)
        return _access(zone, [rule for rule, own in pairs if rule.source in whole or containing(prefix, own)])

    found = {
        each: access_of(each)
        for each in sorted({*within, *prefixes}, key=lambda each: (-ip_network(each).prefixlen, each))
    }
    usual = access_of(prefixes[0])
    differing = [each for each, access in found.items() if access != usual]
    return {each: access for each, access in found.items() if containing(each, differing)} | {"": usual}


def _access(zone: str, rules: Sequence[ZoneRule]) -> Access:
    """``rules`` are those whose source the host is. One that denies the gateway's port takes effect by itself."""
    explicit = next(
        (each for each in rules if each.destination.kind == "gateway" and covers_dns(each, "udp")), None
    )
    if explicit and explicit.action == "allow":
        return Access.PUBLIC if zone == INTERNET_ONLY else Access.ALL
    deciding = (each for each in rules if _is_about_the_internet(each))
    is_public = next((each.action == "allow" for each in deciding), zone != ISOLATED)
    is_internal = zone == TRUSTED or (zone == ISOLATED and any(map(_opens_the_site, rules)))
    return Access(Access.PUBLIC * is_public | Access.INTERNAL * is_internal)


def _is_about_the_internet(rule: ZoneRule) -> bool:
    """Whether a rule allows anything with hosts that are not known by address, or denies everything with them."""
    kind, value = rule.destination
    is_whole = kind in ("any", "internet") or (kind == "prefix" and is_default_route(value))
    return (
        (is_whole or kind == "list")
        if rule.action == "allow"
        else (is_whole and ":" not in value and not rule.services)
    )


def _opens_the_site(rule: ZoneRule) -> bool:
    kind, value = rule.destination
    is_inside = (
        bool(containing(value, PRIVATE)) if kind == "prefix" else kind not in ("internet", "list", "gateway")
    )
    return rule.action == "allow" and is_inside
