"""Which names the hosts of a network may resolve at their gateway.

A query for a public name carries data to the Internet, so a host gets those only if its rules let it reach the
Internet. Internal names are for hosts that reach the site; an Internet-only network never gets them.

Any IPv6 address may be that of a host which a rule denies by its IPv4 address. Where that would cost other hosts
names, IPv6 queries are refused: a client then asks over IPv4, which it would not do after NXDOMAIN.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from enum import IntFlag
from functools import lru_cache
from typing import Final, Protocol

from apps.wan.internet.engine.policy import PRIVATE
from apps.wan.shared.engine.addresses import EVERYWHERE
from apps.wan.shared.engine.site_prefixes import containing, is_default_route, supernets
from apps.wan.zones.engine.rules import INTERNET_ONLY, ISOLATED, TRUSTED, Endpoint, ZoneRule
from nfvportal.common.inputs.groups import host_names_in, prefixes_in
from nfvportal.common.inputs.services import Service

DNS_PORT: Final = 53
# A question of ``_questions`` -> the index of the first rule that decides it.
_Firsts = dict[str, int]


class Access(IntFlag):
    """The names that a host gets."""

    NONE = 0
    INTERNAL = 1
    PUBLIC = 2
    ALL = 3


class Names(Protocol):
    """What the names in rules stand for."""

    def prefixes_of(self, endpoint: Endpoint, /) -> tuple[str, ...]:
        """Return the prefixes of an endpoint that is known by its addresses."""

    def members_of(self, endpoint: Endpoint, /) -> tuple[str, ...]:
        """Return the addresses and host names that an endpoint lists."""

    def services_of(self, rule: ZoneRule, /) -> tuple[Service, ...]:
        """Return the services of a rule, with those of its groups."""


def covers_dns(services: Sequence[Service], protocol: str) -> bool:
    """Whether a rule's services include DNS over UDP or TCP."""
    ranges = ((ports or "0-65535").split("-") for own, ports in services if own == protocol)
    return not services or any(int(ends[0]) <= DNS_PORT <= int(ends[-1]) for ends in ranges)


def name_access(
    network: str,
    zone: str,
    prefixes: Sequence[str],
    rules: Sequence[ZoneRule],
    names: Names,
    neighbours: Sequence[str] = (),
) -> dict[str, Access]:
    """Return source prefix -> access. The first that contains a host applies; the last is empty, for all others.

    A host keeps its names around the clock, so a denial with a schedule does not count.

    Args:
        prefixes: of the network, that of IPv4 first.
        neighbours: the IPv4 prefixes of the other networks on its interface.

    >>> from apps.wan.formats.lan_spec import NO_LAN
    >>> from apps.wan.zones.engine.rules import rules_of
    >>> rules = rules_of(["allow 10.1.0.7 to internet udp:123"])
    >>> name_access("cameras", ISOLATED, ["10.1.0.0/24"], rules, NO_LAN)
    {'10.1.0.7/32': <Access.PUBLIC: 2>, '': <Access.NONE: 0>}
    """
    whole = (Endpoint("any"), Endpoint("zone", zone), Endpoint("network", network))
    by_source: defaultdict[Endpoint, _Firsts] = defaultdict(dict)
    for at, rule in enumerate(rules):
        for question in _questions(rule, names):
            by_source[rule.source].setdefault(question, at)
    by_prefix: defaultdict[str, list[_Firsts]] = defaultdict(list)
    for source, firsts in by_source.items():
        for prefix in prefixes if source in whole else _within(names.prefixes_of(source), tuple(prefixes)):
            by_prefix[prefix].append(firsts)
    ipv4 = (prefixes[0], *neighbours)
    denials = [
        {question: at for question, at in firsts.items() if rules[at].action == "deny"}
        for source, firsts in by_source.items()
        if _within(names.prefixes_of(source), ipv4)
    ]

    def access_of(prefix: str, more: Sequence[_Firsts] = ()) -> Access:
        own = [firsts for each in supernets(prefix) for firsts in by_prefix.get(each, ())]
        ordered = sorted((at, question) for firsts in (*own, *more) for question, at in firsts.items())
        return _access(zone, {question: rules[at].action == "allow" for at, question in reversed(ordered)})

    found = {
        each: access_of(each)
        for each in sorted({*by_prefix, *prefixes}, key=lambda each: (-int(each.partition("/")[2]), each))
    }
    usual = found[EVERYWHERE[6]] = access_of(prefixes[0])
    over_ipv4 = {access for each, access in found.items() if ":" not in each}
    for each in [each for each in found if denials and ":" in each]:
        least = access_of(prefixes[0] if each == EVERYWHERE[6] else each, denials)
        if least != found[each]:
            found[each] = least if over_ipv4 == {least} and not neighbours else Access.NONE
    differing = {each for each, access in found.items() if access != usual}
    kept = {each: access for each, access in found.items() if not differing.isdisjoint(supernets(each))}
    return kept | {"": usual}


@lru_cache(maxsize=4096)  # a group may have thousands
def _within(sources: tuple[str, ...], prefixes: tuple[str, ...]) -> tuple[str, ...]:
    """Return the parts of a network that some prefixes cover."""
    inner = (each for each in sources if containing(each, prefixes))
    return tuple({*inner, *(each for each in prefixes if containing(each, sources))})


def _access(zone: str, answers: Mapping[str, bool]) -> Access:
    """A rule that denies the gateway's port takes effect by itself."""
    if answers.get("resolver"):
        return Access.PUBLIC if zone == INTERNET_ONLY else Access.ALL
    is_public = answers.get("internet", zone != ISOLATED)
    is_internal = zone == TRUSTED or (zone == ISOLATED and answers.get("site", False))
    return Access(Access.PUBLIC * is_public | Access.INTERNAL * is_internal)


def _questions(rule: ZoneRule, names: Names) -> Iterator[str]:
    """Yield what a rule decides for its source, if no earlier one does."""
    if rule.action == "deny" and rule.schedule:
        return
    if rule.destination.kind == "gateway":
        if covers_dns(names.services_of(rule), "udp"):
            yield "resolver"
        return
    members = names.members_of(rule.destination)
    if _is_about_the_internet(rule, members):
        yield "internet"
    is_inside = _has_private(members) if members else rule.destination.kind not in ("internet", "list")
    if rule.action == "allow" and is_inside:
        yield "site"


def _is_about_the_internet(rule: ZoneRule, members: tuple[str, ...]) -> bool:
    """Whether a rule allows anything with hosts that are not known by address, or denies everything with them."""
    kind, value = rule.destination
    is_whole = kind in ("any", "internet") or (kind == "prefix" and is_default_route(value))
    if rule.action == "allow":
        return is_whole or kind == "list" or bool(host_names_in(members))
    return is_whole and ":" not in value and not rule.services


@lru_cache(maxsize=4096)
def _has_private(members: tuple[str, ...]) -> bool:
    return any(containing(each, PRIVATE) for each in prefixes_in(members))
