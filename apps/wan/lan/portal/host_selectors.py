"""The hosts of sites, as a user may see them."""

from collections.abc import Iterable
from datetime import datetime
from typing import Any

from django.db.models import F, Func, Q, QuerySet, TextField, Value

from apps.wan.history.portal.models import LanHost
from apps.wan.lan.portal.models import LanNetwork, LanSettings, UsageHour
from apps.wan.shared.engine.site_prefixes import containing
from apps.wan.zones.engine.rules import rules_of
from nfvportal.common.inputs.notations import canonical_address, is_address
from nfvportal.portal.accounts.access import AnyUser, within_sites


def hosts_of(user: AnyUser) -> QuerySet[LanHost]:
    """Return the hosts at a user's sites."""
    return within_sites(LanHost.objects.all(), user, "gateway__site")


def hosts_matching(hosts: QuerySet[LanHost], text: str) -> QuerySet[LanHost]:
    """Return the hosts with an address in any notation, or else those whose name or addresses contain a text."""
    exact = canonical_address(text)
    if is_whole_address(exact):
        return hosts.filter(Q(mac=exact) | Q(addresses__contains=[exact]))
    listed = Func(F("addresses"), Value(" "), function="array_to_string", output_field=TextField())
    text = text.lower()
    matches = Q(name__contains=text)
    if not text.strip("0123456789abcdef.:-"):
        matches |= Q(listed__contains=text) | Q(mac__contains=text.replace("-", ":"))
    if "." in text and text[0].isalpha():  # a name with its domain
        matches |= Q(name=text.partition(".")[0])
    return hosts.alias(listed=listed).filter(matches)


def is_whole_address(text: str) -> bool:
    """Whether a canonical text is an IP or MAC address."""
    return (is_address(text) and "/" not in text and "%" not in text) or (
        len(text) == 17 and text.count(":") == 5
    )


def network_of(host: LanHost, networks: Iterable[LanNetwork]) -> LanNetwork | None:
    """Return which of its gateway's networks a host is in."""
    own = list(networks)
    return next(
        (
            each
            for address in host.main_addresses
            for each in own
            if containing(address, each.current_prefixes)
        ),
        None,
    )


def blocking_entries(host: LanHost) -> list[str]:
    """Return what ``blocked_hosts`` needs: its MAC address or, without one, its IP addresses."""
    return [host.mac] if host.mac else current_addresses(host)


def current_addresses(host: LanHost) -> list[str]:
    """Return those that it still has. DHCP gives a host's former addresses to others."""
    leased = [each.prefixes[0] for each in host.gateway.lan_networks.all() if each.has_dhcp]
    current: dict[str, str] = {}
    for each in host.main_addresses:
        if not each.startswith("fe80:"):
            current.setdefault(containing(each, leased) or each, each)
    return list(current.values())


def is_blocked(host: LanHost) -> bool:
    """Whether its site blocks it, or has a zone rule that denies each of its addresses."""
    rows = LanSettings.objects.filter(gateway=host.gateway_id)
    blocked, lines = rows.values_list("blocked_hosts", "zone_policy__rules").first() or ([], [])
    entries = set(blocking_entries(host))
    denials = {rule.text for rule in rules_of(f"deny {each} to any" for each in current_addresses(host))}
    return set() < entries <= set(blocked) or set() < denials <= {rule.text for rule in rules_of(lines or ())}


def is_listed_as_blocked(host: LanHost) -> bool:
    """Whether its site's blocked hosts have an entry that *Unblock* would remove."""
    own = [host.mac, *current_addresses(host)]
    return LanSettings.objects.filter(gateway=host.gateway_id, blocked_hosts__has_any_keys=own).exists()


def last_seen(host: LanHost) -> datetime:
    """Return when a host was last seen. Its row is updated hourly, and the site's usage every few minutes."""
    report = getattr(host.gateway, "lan_report", None)
    if report and report.usage_at and _volumes(host, report.usage.get("hosts", {}))[1]:
        at: datetime = report.usage_at
        return max(host.seen_at, at)
    return host.seen_at


def host_usage(host: LanHost) -> list[dict[str, Any]]:
    """Return the bytes of each hour in which a host was among the largest, oldest first."""
    hours = UsageHour.objects.filter(gateway=host.gateway_id, hosts__has_any_keys=host.addresses).order_by(
        "hour"
    )
    sizes = ((hour, _volumes(host, talkers)) for hour, talkers in hours.values_list("hour", "hosts"))
    return [
        {"at_s": hour.timestamp(), "down_bytes": down, "up_bytes": up}
        for hour, (down, up) in sizes
        if down or up
    ]


def _volumes(host: LanHost, talkers: dict[str, Any]) -> tuple[int, int]:
    """An entry with another name is that of a host that had the address at that time."""
    own = [
        talkers[each] for each in host.addresses if each in talkers and talkers[each][2] in ("", host.name)
    ]
    return sum(each[0] for each in own), sum(each[1] for each in own)
