"""The firewall log of a site, and the hits of its rules."""

from collections.abc import Iterator, Sequence
from datetime import timedelta
from typing import Any

from django.db.models import Count, Max, Min, Q, Sum
from django.template.defaultfilters import pluralize
from django.utils import timezone

from apps.wan.history.portal.models import BlockedName, DeniedConnection, LanHost
from apps.wan.internet.engine.policy import PRIVATE
from apps.wan.lan.portal.selectors import LanStatus
from apps.wan.lan.portal.specs import groups_of
from apps.wan.shared.engine.site_prefixes import is_default_route
from apps.wan.shared.portal.ownership import home_prefixes
from apps.wan.zones.engine.rules import PRESET_DENIALS, ZoneRule, rule_key, rules_of
from apps.wan.zones.engine.shadows import Layout, shadows
from nfvportal.plugins import Cell, Drop, Finding, Period
from nfvportal.portal.accounts.access import AnyUser, Role, has_role
from nfvportal.portal.inventory.models import Device, Site
from nfvportal.portal.web.pages.durations import duration_text

ENTRIES_SHOWN, MAX_RULES, EXAMPLES_SHOWN = 50, 10, 3


def of_host(addresses: Sequence[str]) -> Q:
    """Return the filter for the entries with a host at either end."""
    return Q(source__in=addresses) | Q(destination__in=addresses)


def rule_hits(status: LanStatus, *, finds_hidden: bool = True) -> list[dict[str, Any]]:
    """Return the hits of a gateway's rules in their order, and then those of the zones' presets."""
    policy = status.settings.zone_policy
    rules = rules_of(policy.rules if policy else ())
    numbered = [(at, rule.text) for at, rule in enumerate(rules, 1)]
    hidden: dict[int | None, int] = {
        at + 1: by + 1 for at, by in hidden_rules(rules if finds_hidden else (), status).items()
    }
    hits, rows = dict(status.report.rule_hits), []
    # Most sites never meet those of the resolver, or of an IPsec peer.
    unused = {name for name in ("peer", "names", "resolver") if rule_key(PRESET_DENIALS[name]) not in hits}
    if not status.settings.blocked_hosts:
        unused.add("blocked")
    presets = [(None, text) for name, text in PRESET_DENIALS.items() if name not in unused]
    for number, text in (*numbered, *presets):
        count, last_s = hits.pop(rule_key(text), (0, None))  # of equal rules, only the first is ever reached
        row = {"number": number, "rule": text, "hit_count": count, "last_hit_at_s": last_s}
        rows.append(row | {"hidden_by": hidden.get(number)})
    return rows


def hidden_rules(rules: Sequence[ZoneRule], status: LanStatus) -> dict[int, int]:
    """Return the index of each rule that never matches -> that of the rule which takes its traffic."""
    if len(rules) < 2:
        return {}
    gateway = status.gateway
    peers = [prefix for each in gateway.ipsec_peers.all() for prefix in each.prefixes]
    remote = (one for each in gateway.pairs_a.values_list("remote_prefixes", flat=True) for one in each)
    known = [each for each in (*home_prefixes(gateway.site_id), *remote) if not is_default_route(each)]
    networks = {row.name: (row.zone, row.prefixes) for row in status.networks}
    return shadows(rules, Layout(networks, [*PRIVATE, *known, *peers], peers, groups_of(rules)))


def age_text(at_s: float) -> str:
    """Return how long ago something was."""
    return f"{duration_text(timedelta(seconds=timezone.now().timestamp() - at_s))} ago"


def site_drops(site: Site, user: AnyUser, addresses: Sequence[str]) -> list[Drop]:
    """Return the newest connections that zones and their rules have denied, and the names that were refused."""
    gateways = Q(gateway__in=list(site.devices.values_list("pk", flat=True))) & (
        of_host(addresses) if addresses else Q()
    )
    entries, shows_list = DeniedConnection.objects.filter(gateways), has_role(user, Role.VIEWER)
    names = [
        Drop(
            each.at.timestamp(),
            each.source,
            each.destination,
            "DNS",
            each.query_count,
            Cell("the gateway's resolver", detail=each.reason * shows_list),
            each.website,
        )
        for each in BlockedName.objects.filter(gateways)[:ENTRIES_SHOWN]
    ]
    return names + [
        Drop(
            each.at.timestamp(),
            each.source,
            each.destination,
            each.service,
            each.packet_count,
            Cell(each.rule),
        )
        for each in entries[:ENTRIES_SHOWN]
    ]


def host_names(site: Site, user: AnyUser, addresses: Sequence[str]) -> dict[str, Cell]:
    """Return the hosts with some addresses. Of several that have had one, the last seen counts."""
    del user
    hosts = LanHost.objects.filter(gateway__site=site, addresses__overlap=list(addresses)).order_by("seen_at")
    return {
        address: Cell(host.name or address, host.get_absolute_url())
        for host in hosts
        for address in host.addresses
    }


def records_hosts(device: Device) -> bool:
    """Whether a device is no gateway, or one that records usage."""
    return "wan.gateway" not in device.roles or LanStatus(device).counts_usage


def denial_findings(site: Site, period: Period, addresses: Sequence[str]) -> Iterator[Finding]:
    """Yield each rule that denied a host's connections. For a whole site, only a rule that began to deny counts."""
    log = DeniedConnection.objects.filter(gateway__site=site).order_by()
    entries = log.filter(at__gte=period.since, first_at__lt=period.until)
    if addresses:
        entries = entries.filter(of_host(addresses))
    else:
        entries = entries.exclude(rule__in=PRESET_DENIALS.values()).exclude(
            rule__in=log.filter(at__lt=period.since).values("rule")
        )
    totals = entries.values_list("rule").annotate(
        first=Min("first_at"),
        last=Max("at"),
        packets=Sum("packet_count"),
        sources=Count("source", distinct=True),
    )
    for rule, first, last, packet_count, source_count in totals.order_by("-packets")[:MAX_RULES]:
        examples = (
            entries.filter(rule=rule)
            .values_list("source", "destination", "service")
            .distinct()[:EXAMPLES_SHOWN]
        )
        whose = (
            "the host's connections"
            if addresses
            else f"connections from {source_count} address{pluralize(source_count, 'es')}"
        )
        message = (
            f"A zone denied {whose}: {rule}."
            if rule in PRESET_DENIALS.values()
            else f"The firewall rule “{rule}” denied {whose}."
        )
        listed = "; ".join(
            f"{source} to {destination} {service}" for source, destination, service in examples
        )
        evidence = [f"{packet_count:,} denied packet{pluralize(packet_count)} in the log, such as {listed}."]
        yield Finding(
            "wan.denied",
            first.timestamp(),
            last.timestamp(),
            message,
            evidence,
            f"{site.get_absolute_url()}security/",
        )
