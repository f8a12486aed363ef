"""Parameters that name networks and services, and the plain parameters that NFs and agents of all releases take.

A chain stores what was typed: a firewall rule's ``services``, ``comment``, ``network:NAME`` and groups, and the list
``networks`` of a URL filter or Suricata. Each site has its own prefixes for a name, so each server's spec resolves it.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from ipaddress import ip_network
from itertools import islice, product
from typing import Any, Final

from apps.chains.engine.nfs.firewall import RULES_MAX, Firewall
from apps.chains.engine.nfs.settings import PROTOCOLS
from apps.chains.engine.programs.rule_text import negated
from apps.chains.formats.websites import URL_FILTER, allowed_of, plain_websites
from nfvportal.common.checks import list_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.groups import ADDRESSES, PORTS, REFERENCE, prefixes_in, split_port_groups
from nfvportal.common.inputs.services import Service, parse_services
from nfvportal.common.inputs.values import quoted

Networks = Mapping[str, Sequence[str]]

SURICATA: Final = ("suricata_ids", "suricata_ips", "suricata_inline_ids")
# The implementations that take the parameter ``networks``.
WITH_NETWORKS: Final = (URL_FILTER, *SURICATA)
NETWORKS_MAX, SERVICES_MAX, COMMENT_MAX = 16, 64, 200
# Of the Suricata rule that passes the traffic of other networks.
OTHER_NETWORKS_SID: Final = 2_000_000_055
NO_ADDRESS: Final = "0.0.0.0/32"

_NAME: Final = re.compile(r"[a-z0-9][a-z0-9._-]{0,63}")
_NAMED: Final = "network:"
_ENDS: Final = ("src", "dst")
_TYPED_KEYS: Final = ("services", "comment")
_WITH_PORTS: Final = ("tcp", "udp", "sctp", "any")
_NUMBERED: Final = re.compile(r"\bip[:/]([0-9]{1,3})\b", re.IGNORECASE)
_WITHOUT_PORTS: Final = {*PROTOCOLS, *(f"ip{number}" for number in range(256))}
# A network's prefixes while parameters are only checked.
_SOME_PREFIXES: Final = ("192.0.2.0/24", "2001:db8::/64")


def resolved_params(implementation: str, params: Mapping[str, Any], networks: Networks) -> dict[str, Any]:
    """Return parameters without names, services and comments. Parameters that have none are returned unchanged.

    Args:
        networks: name -> prefixes, and the reference to a group -> its members. Any other name matches nothing.

    Raises:
        InvalidInputError: ``params.<field>`` is malformed; not if it has passed ``settings_check``.

    >>> rule = {"action": "deny", "src": "network:guests", "services": "tcp:25,587", "comment": "Spam"}
    >>> resolved_params("firewall", {"rules": [rule]}, {"guests": ["10.1.0.0/24"]})
    {'rules': [{'action': 'deny', 'src': '10.1.0.0/24', 'proto': 'tcp', 'dst_port': [25, 587]}]}
    """
    if implementation == "firewall" and isinstance(params.get("rules"), list):
        return {**params, "rules": [rule for _, rule in plain_rules(params["rules"], networks)]}
    if implementation not in WITH_NETWORKS:
        return dict(params)
    plain = {key: value for key, value in params.items() if key != "networks"}
    if implementation == URL_FILTER:
        plain = plain_websites(plain, networks)
    if not (names := _listed_names(params)):
        return plain
    prefixes = _outermost([prefix for name in names for prefix in networks.get(name, ())]) or [NO_ADDRESS]
    if implementation == URL_FILTER:
        return plain | {"sources": prefixes}
    others = f"{negated(prefixes)} any"
    rule = f'pass ip {others} -> {others} (msg:"Other networks"; sid:{OTHER_NETWORKS_SID};)'
    # The empty line ends a last rule that has a trailing backslash.
    return plain | {"rules": f"{plain['rules']}\n\n{rule}" if plain.get("rules") else rule}


def networks_named(implementation: str, params: Mapping[str, Any]) -> set[str]:
    """Return the names of the networks that parameters refer to."""
    if implementation in WITH_NETWORKS:
        exceptions = allowed_of(params) if implementation == URL_FILTER else ()
        return {*_listed_names(params), *(each.network for each in exceptions if each.network)}
    rules = params.get("rules") if implementation == "firewall" else None
    rows = [rule for rule in rules if isinstance(rule, dict)] if isinstance(rules, list) else []
    return {name for rule in rows for end in _ENDS if (name := _name_in(rule.get(end))) is not None}


def groups_in(implementation: str, params: Mapping[str, Any]) -> set[str]:
    """Return the references to groups of addresses and ports in parameters."""
    rules = params.get("rules") if implementation == "firewall" else None
    rows = [rule for rule in rules if isinstance(rule, dict)] if isinstance(rules, list) else []
    ports = (each for rule in rows for each in split_port_groups(str(rule.get("services", "")))[1])
    return {*ports, *filter(None, (_group_in(rule.get(end)) for rule in rows for end in _ENDS))}


def plain_rules(rules: Sequence[Any], networks: Networks) -> Iterator[tuple[int, Any]]:
    """Yield a firewall's plain rules, each with the index of the typed rule that it comes from."""
    for index, rule in enumerate(rules):
        if not isinstance(rule, dict):  # the firewall reports it
            yield index, rule
            continue
        at = f"params.rules[{index}]"
        _check_comment(f"{at}.comment", rule.get("comment", ""))
        kept = {key: value for key, value in rule.items() if key not in _TYPED_KEYS}
        pairs, services = _ends(at, rule, networks), _services(at, rule, networks)
        yield from ((index, kept | ends | service) for ends in pairs for service in services)


def firewall_check(params: Mapping[str, Any], groups: Networks | None = None) -> None:
    """Refuse a firewall's parameters as typed. An error names the typed rule, not one that it expands to.

    Args:
        groups: the members of those that it names; without them, each counts as small.

    Raises:
        InvalidInputError: names ``params.<field>`` and its limit.
    """
    rules = params.get("rules")
    if not isinstance(rules, list) or len(rules) > RULES_MAX:
        Firewall(params)
        return
    named: dict[str, Sequence[str]] = dict.fromkeys(networks_named("firewall", params), _SOME_PREFIXES)
    for each in groups_in("firewall", params):
        named[each] = groups[each] if groups else ("tcp:80",) if each.startswith(PORTS) else _SOME_PREFIXES
    plain = list(islice(plain_rules(rules, named), RULES_MAX + 1))
    if len(plain) > RULES_MAX:
        limit = f"must be at most {RULES_MAX}; a rule counts for each protocol and prefix; a network has two"
        raise InvalidInputError("params.rules", limit)
    try:
        Firewall({**params, "rules": [rule for _, rule in plain]})
    except InvalidInputError as error:
        if not (found := re.fullmatch(r"params\.rules\[([0-9]+)\](.*)", error.field)):
            raise
        limit = error.limit.replace(", or any", ", network:NAME, addresses:NAME, or any")
        limit += ", services, comment" if limit.startswith("is unknown") else ""
        raise InvalidInputError(f"params.rules[{plain[int(found[1])][0]}]{found[2]}", limit) from error


def without_networks(implementation: str, params: Mapping[str, Any]) -> Mapping[str, Any]:
    """Check the list ``networks``, and return the other parameters.

    Raises:
        InvalidInputError: names ``params.networks`` and its limit.
    """
    if implementation not in WITH_NETWORKS:
        return params
    if _listed_names(params) and params.get("sources"):
        raise InvalidInputError("params.networks", "replaces sources: give only one of them")
    return {key: value for key, value in params.items() if key != "networks"}


def _listed_names(params: Mapping[str, Any]) -> list[str]:
    names = list_of("params.networks", params.get("networks", []), 0, NETWORKS_MAX, "names of networks")
    return [_checked_name(f"params.networks[{index}]", name) for index, name in enumerate(names)]


def _checked_name(field: str, name: object) -> str:
    if not isinstance(name, str) or not _NAME.fullmatch(name.lower()):
        raise InvalidInputError(field, f"{quoted(name)} must be the name of a network, such as guests")
    return name.lower()


def _name_in(end: object) -> str | None:
    """Return the name in ``network:NAME``."""
    text = end.strip().lower() if isinstance(end, str) else ""
    return text.removeprefix(_NAMED).strip() if text.startswith(_NAMED) else None


def _group_in(end: object) -> str:
    """Return the reference to a group of addresses; empty for anything else."""
    text = end.strip().lower() if isinstance(end, str) else ""
    return text if text.startswith(ADDRESSES) and REFERENCE.fullmatch(text) else ""


def _outermost(prefixes: Sequence[str]) -> list[str]:
    """Return the prefixes that no other contains: Suricata refuses some negated lists that overlap."""
    parsed = {ip_network(prefix, strict=False) for prefix in prefixes}
    inner = {
        one
        for one, other in product(parsed, parsed)
        if one.prefixlen > other.prefixlen and one.network_address in other
    }
    return sorted(map(str, parsed - inner))


def _check_comment(field: str, comment: object) -> None:
    if not isinstance(comment, str) or len(comment) > COMMENT_MAX or not comment.isprintable():
        raise InvalidInputError(field, f"must be text of at most {COMMENT_MAX} printable characters")


def _ends(at: str, rule: Mapping[str, Any], networks: Networks) -> Iterator[dict[str, str]]:
    """Return the prefixes to put in place of a rule's names, for each pair of one IP version."""
    named = {
        end: networks.get(_checked_name(f"{at}.{end}", name), ())
        for end in _ENDS
        if (name := _name_in(rule.get(end))) is not None
    }
    for end in _ENDS:
        if group := _group_in(rule.get(end)):
            named[end] = prefixes_in(tuple(networks.get(group, ())))
    pairs = (dict(zip(named, prefixes, strict=True)) for prefixes in product(*named.values()))
    return (pair for pair in pairs if not pair or _is_of_one_version({**rule, **pair}))


def _is_of_one_version(rule: Mapping[str, Any]) -> bool:
    given = [str(rule[end]) for end in _ENDS if rule.get(end) not in (None, "", "any")]
    return len({":" in end for end in given}) == 1


def _services(at: str, rule: Mapping[str, Any], groups: Networks) -> list[dict[str, Any]]:
    """Return ``proto`` and ``dst_port`` for each protocol in a rule's services."""
    field, typed = f"{at}.services", rule.get("services", "")
    if not isinstance(typed, str):
        raise InvalidInputError(field, "must be text such as tcp:80,443 udp:53")
    text, references = split_port_groups(_NUMBERED.sub(r"ip\1", typed))
    services = parse_services(field, text, SERVICES_MAX, with_ports=_WITH_PORTS, without_ports=_WITHOUT_PORTS)
    services += tuple(Service(*member.split(":")) for each in references for member in groups.get(each, ()))
    if references and not services:
        return []
    if services and ("proto" in rule or "dst_port" in rule):
        raise InvalidInputError(field, "replaces proto and dst_port: give only one of them")
    ports: dict[str, list[str]] = {}
    for service in services:
        ports.setdefault(service.protocol, []).append(service.ports)
    if "icmp" in ports:  # as in zone rules
        ports["icmpv6"] = [""]
    return [_protocol_match(protocol, each) for protocol, each in ports.items()] or [{}]


def _protocol_match(protocol: str, ports: Sequence[str]) -> dict[str, Any]:
    match: dict[str, Any] = {"proto": int(protocol[2:]) if protocol.startswith("ip") else protocol}
    if all(ports):
        match["dst_port"] = [int(each) if each.isdigit() else each for each in ports]
    return match
