"""Zones of LAN networks, and the text form of a zone rule. Parsers raise ``InvalidInputError``."""

import contextlib
import re
import zlib
from collections.abc import Iterable
from dataclasses import dataclass, replace
from functools import lru_cache
from ipaddress import ip_network
from typing import Final, NamedTuple

from apps.wan.zones.engine.schedules import Schedule, parse_schedule, schedule_text
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.groups import (
    ADDRESSES,
    PORTS,
    Groups,
    expanded,
    host_names_in,
    parse_host_name,
    parse_range,
    prefixes_in,
    split_port_groups,
)
from nfvportal.common.inputs.services import Service, parse_services
from nfvportal.common.inputs.values import quoted

TRUSTED, INTERNET_ONLY, ISOLATED = "trusted", "internet_only", "isolated"
ZONES: Final = {TRUSTED: "trusted", INTERNET_ONLY: "Internet only", ISOLATED: "isolated"}
MAX_RULES, MAX_SERVICES, MAX_LISTS = 2000, 16, 8
# Of all groups of one policy together.
MAX_GROUP_MEMBERS: Final = 50_000
# The denials of the zones' presets, by the name of their chain.
PRESET_DENIALS: Final = {
    "isolated": "an isolated network opens no connections",
    "guest": "this network reaches only the Internet",
    "closed": "only trusted networks of the site reach this network",
    "gateway": "this network may use only DHCP, DNS and ping of the gateway",
    "peer": "only a rule that names it opens an IPsec peer",
    "blocked": "this host is blocked",
    "names": "this host may resolve no names",
    "resolver": "this network must use the gateway's resolver",
}
_WORDS: Final = ("any", "internet", "sites", "gateway")
_NAMED: Final = re.compile(r"(zone|network|peer|site|list|addresses):([a-z0-9][a-z0-9._-]{0,63})")
# Their remote devices. The name of a person is that of a user, in lower case.
PEOPLE: Final = ("person", "group")
BY_ADDRESS: Final = ("prefix", "range", "host", ADDRESSES)
_PEOPLE: Final = re.compile(r"(person|group):([\w@.+-]{1,150})")
_RULE: Final = re.compile(r"(allow|deny)\s+(?:from\s+)?(\S+)\s+to\s+(\S+)(.*?)(?:\sduring\b(.*))?")
_WEBSITE: Final = re.compile(r"(https?://)?[\w*.-]*\.[^\W\d][\w-]+\.?(/.*)?")
_WEBSITE_HINT: Final = (
    "For one host, write host:NAME. To block a website, use Block websites on the site's Security tab."
)
_EXAMPLE: Final = "allow site:hq to network:cameras tcp:554"
_parse_services: Final = lru_cache(maxsize=MAX_RULES)(parse_services)  # many rules have the same ones


class Endpoint(NamedTuple):
    """One side of a rule.

    ``kind`` is one of ``_WORDS``, ``PEOPLE`` or ``BY_ADDRESS``, ``zone``, ``network``, ``peer``, ``site`` or ``list``.
    """

    kind: str
    value: str = ""

    def __str__(self) -> str:
        return self.value if self.kind in ("prefix", "range") else ":".join(filter(None, self))

    def members(self, groups: Groups) -> tuple[str, ...]:
        """Return its addresses and host names as those of a group; none unless it is one of ``BY_ADDRESS``."""
        if self.kind == ADDRESSES:
            return groups.get(str(self), ())
        return (self.value,) if self.kind in BY_ADDRESS else ()


@dataclass(frozen=True, slots=True)
class ZoneRule:
    """Allows or denies the connections that a source opens to a destination. No services: all traffic.

    A group of ports is a service whose protocol is ``ports``.
    """

    action: str
    source: Endpoint
    destination: Endpoint
    services: tuple[Service, ...] = ()
    comment: str = ""
    schedule: Schedule = ()

    def __str__(self) -> str:
        comment = ["#", self.comment] if self.comment else []
        times = ["during", schedule_text(self.schedule)] if self.schedule else []
        words = (self.action, self.source, "to", self.destination, *self.services, *times, *comment)
        return " ".join(map(str, words))

    to_json = __str__

    @property
    def text(self) -> str:
        """The rule without its comment. Hits and log entries belong to this, wherever the rule moves."""
        return str(replace(self, comment=""))

    def names(self, kind: str) -> set[str]:
        """Return the networks, sites, lists, people or groups that it refers to."""
        return {each.value for each in (self.source, self.destination) if each.kind == kind}

    @property
    def references(self) -> set[str]:
        """Its groups of addresses and ports."""
        ports = (str(each) for each in self.services if each.protocol == PORTS)
        return {*ports, *(f"{ADDRESSES}:{name}" for name in self.names(ADDRESSES))}

    def services_in(self, groups: Groups) -> tuple[Service, ...]:
        """Return its services, with the members of each group in its place."""
        return tuple(Service(*each.split(":")) for each in expanded(map(str, self.services), groups))

    def host_names(self, groups: Groups) -> set[str]:
        """Return the names whose addresses it needs."""
        return {
            name for end in (self.source, self.destination) for name in host_names_in(end.members(groups))
        }


def parse_rule(field: str, value: object) -> ZoneRule:
    """Return the rule of a line.

    >>> str(parse_rule("rule", "Deny from 10.1.1.7 to internet TCP:25, udp:5000:5010 # Old printer"))
    'deny 10.1.1.7/32 to internet tcp:25 udp:5000-5010 # Old printer'
    """
    text, _, comment = value.partition("#") if isinstance(value, str) else ("", "", "")
    if not (found := _RULE.fullmatch(text.strip().lower())):
        limit = f"must be `allow|deny SOURCE to DESTINATION [SERVICES] [during TIMES]`, like `{_EXAMPLE}`"
        raise InvalidInputError(field, f"{quoted(value)} {limit}")
    source, destination = _endpoint(field, found[2]), _endpoint(field, found[3])
    if source.kind == "gateway":
        raise InvalidInputError(
            field, "gateway can only be a destination: its own connections are not filtered"
        )
    if source.kind == destination.kind == "list":
        raise InvalidInputError(field, "only one end can be a list: both would be on the Internet")
    plain, groups = split_port_groups(found[4])
    services = (*_parse_services(field, plain, MAX_SERVICES), *(Service(*each.split(":")) for each in groups))
    if len(services) > MAX_SERVICES:
        raise InvalidInputError(field, f"must have at most {MAX_SERVICES} services")
    schedule = () if found[5] is None else parse_schedule(field, found[5])
    if len(comment := " ".join(comment.split())) > 200 or not comment.isprintable():
        raise InvalidInputError(field, "a comment must have at most 200 printable characters")
    return ZoneRule(found[1], source, destination, services, comment, schedule)


def named_ipv6(rules: Iterable[ZoneRule], groups: Groups) -> list[str]:
    """Return the IPv6 prefixes in some rules and their groups."""
    ends = dict.fromkeys(end for rule in rules for end in (rule.source, rule.destination))
    return [each for end in ends for each in prefixes_in(end.members(groups)) if ":" in each]


def rule_key(text: str) -> str:
    """Return the short name under which the hits of a rule or a preset's denial are reported."""
    return f"{zlib.crc32(text.encode()):08x}"


def is_comment(line: object) -> bool:
    """Whether a line of a policy holds no rule."""
    return isinstance(line, str) and line.lstrip().startswith("#")


def rules_of(lines: Iterable[str]) -> tuple[ZoneRule, ...]:
    """Return the rules of a stored policy."""
    return tuple(_stored_rule(line) for line in lines if not is_comment(line))


def names_in(lines: Iterable[str], kind: str) -> set[str]:
    """Return the ``ZoneRule.names`` of all rules of a stored policy, without the cost of parsing them.

    >>> names_in(["allow site:hq to network:staff tcp:22 # not site:old", "# site:other"], "site")
    {'hq'}
    """
    text = " ".join(line.partition("#")[0] for line in lines).lower()
    return set(re.findall(rf"\s{kind}:(\S+)", text))


@lru_cache(maxsize=4 * MAX_RULES)  # one page reads a policy many times
def _stored_rule(line: str) -> ZoneRule:
    return parse_rule("rules", line)


def _endpoint(field: str, text: str) -> Endpoint:
    if text in _WORDS:
        return Endpoint(text)
    if named := _NAMED.fullmatch(text) or _PEOPLE.fullmatch(text):
        if named[1] == "zone" and named[2] not in ZONES:
            raise InvalidInputError(field, f"{quoted(text)} must be one of the zones {', '.join(ZONES)}")
        return Endpoint(named[1], named[2])
    with contextlib.suppress(ValueError):
        if "%" not in text:
            return Endpoint("prefix", str(ip_network(text)))
    if text.startswith("host:"):
        return Endpoint("host", parse_host_name(field, text.removeprefix("host:")))
    if addresses := parse_range(text):
        return Endpoint("range", addresses)
    if _NAMED.fullmatch(f"network:{text}") and text.isidentifier():
        limit = f"needs its kind, like network:{text} or addresses:{text}; or write {', '.join(_WORDS)}"
        raise InvalidInputError(field, f"{quoted(text)} {limit}")
    choices = (
        f"{', '.join(_WORDS)}, zone:NAME, network:NAME, peer:NAME, site:NAME, list:NAME, "
        "person:NAME, group:NAME, addresses:NAME, host:NAME, "
        "an address, a range, or a prefix without host bits"
    )
    hint = f". {_WEBSITE_HINT}" if _WEBSITE.fullmatch(text[:256]) else ""
    raise InvalidInputError(field, f"{quoted(text)} must be {choices}{hint}")
