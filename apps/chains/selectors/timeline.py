"""What chains add to a site's timeline and to a host's page. Site-restricted users cannot see chains."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from datetime import timedelta
from typing import Final

from django.db.models import Avg, F, FloatField, Func, Q, QuerySet, Sum
from django.urls import reverse
from django.utils import timezone

from apps.chains.models import ChainMinute, Deployment, DeploymentStatus
from apps.chains.selectors.alerts import ALERT, alert_data
from nfvportal.plugins import Cell, Finding, Period, Series, SiteHistory, SitePanel, Track
from nfvportal.plugins.timeline import Mark, minute_runs
from nfvportal.portal.accounts.access import AnyUser, Role, has_role
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.web.pages.durations import duration_text

# A minute is overloaded from this share and number of lost packets, or this mean of the seconds' p99 latency.
LOST_SHARE, LOST_COUNT, LATENCY_US = 0.01, 20, 100_000
MAX_CHAINS, MAX_MARKS, ALERTS_SHOWN = 8, 100, 50
ALERT_COLUMNS: Final = ("Time", "Signature", "Severity", "Source", "Destination", "Action", "Chain")


def site_history(site: Site, user: AnyUser, period: Period, addresses: Sequence[str]) -> SiteHistory:
    """Return the latency, losses, deployments and overloads of the chains that were attached at a site."""
    del addresses
    if not has_role(user, Role.VIEWER):
        return SiteHistory()
    minutes = ChainMinute.objects.filter(
        site=site, minute__gt=period.since - timedelta(minutes=1), minute__lt=period.until
    )
    return SiteHistory(list(_tracks(minutes, period)), list(_marks(site, period)), list(_overloads(minutes)))


def _marks(site: Site, period: Period) -> Iterator[Mark]:
    here = Deployment.objects.filter(
        device_ids__classifier__in=list(site.devices.values_list("pk", flat=True))
    )
    for rows, column, verb in (
        (here, "live_at", "deployed"),
        (here.filter(status=DeploymentStatus.REMOVED), "ended_at", "undeployed"),
    ):
        within = rows.filter(**{f"{column}__range": (period.since, period.until)})
        for name, version, at in within.values_list("chain__name", "plan__chain_version", column)[:MAX_MARKS]:
            yield Mark(
                "Change",
                at.timestamp(),
                f"Chain {name}, version {version}, {verb}",
                reverse("chain", args=[name]),
            )


def _tracks(minutes: QuerySet[ChainMinute], period: Period) -> Iterator[Track]:
    step_s = max(60, period.step_s)
    bucket = Func(
        "minute",
        template=f"floor(date_part('epoch', %(expressions)s) / {step_s}) * {step_s}",
        output_field=FloatField(),
    )
    rows = minutes.annotate(at_s=bucket).values_list("chain__name", "at_s")
    latencies, losses = (defaultdict[str, list[tuple[float, float | None]]](list) for _ in range(2))
    for name, at_s, latency_us, lost, packets in rows.annotate(
        Avg("latency_us_p99"), Sum("lost_count"), Sum("packet_count")
    ):
        latencies[name].append((at_s, latency_us and latency_us / 1000))
        losses[name].append((at_s, min(100, 100 * lost / packets) if packets else None))
    for name, title, unit, values in (
        ("latency", "Chain latency, p99", "ms", latencies),
        ("loss", "Packets lost in chains", "%", losses),
    ):
        series = [
            Series(chain, period.points(values[chain], step_s)) for chain in sorted(values)[:MAX_CHAINS]
        ]
        yield Track(f"chains.{name}", title, unit, series)


def _overloads(minutes: QuerySet[ChainMinute]) -> Iterator[Finding]:
    is_lossy = Q(lost_count__gte=LOST_COUNT) & Q(lost_count__gte=F("packet_count") * LOST_SHARE)
    by_chain = defaultdict[str, dict[float, tuple[int, int, float]]](dict)
    columns = ("chain__name", "minute", "packet_count", "lost_count", "latency_us_p99")
    for name, minute, packets, lost, latency_us in minutes.filter(
        is_lossy | Q(latency_us_p99__gte=LATENCY_US)
    ).values_list(*columns):
        by_chain[name][minute.timestamp()] = packets, lost, latency_us or 0
    for name, own in by_chain.items():
        for run in minute_runs(own):
            packets, lost = (sum(own[at_s][column] for at_s in run) for column in (0, 1))
            latency_us = max(own[at_s][2] for at_s in run)
            # Without any latency, no packet came back.
            what = "was overloaded" if latency_us else "passed no packets"
            evidence = [
                f"It lost {lost:,.0f} of {packets:,.0f} packets, apart from those that its NFs dropped on purpose."
            ]
            evidence += [f"Its p99 latency was up to {latency_us / 1000:,.0f} ms."] * bool(latency_us)
            yield Finding(
                "chains.overload",
                run[0],
                run[-1] + 60,
                f"Chain {name} {what}.",
                evidence,
                reverse("chain", args=[name]),
            )


def host_panels(site: Site, user: AnyUser, addresses: Sequence[str]) -> list[SitePanel]:
    """Return the newest alerts of any chain that name a host: a chain at its headquarters inspects it too."""
    del site
    if not has_role(user, Role.VIEWER):
        return []
    events = Event.objects.filter(
        Q(data__src__in=list(addresses)) | Q(data__dst__in=list(addresses)), type=ALERT
    )
    rows = [
        [
            Cell(f"{duration_text(timezone.now() - event.at)} ago"),
            *map(Cell, (alert["signature"], alert["severity"], alert["src"], alert["dst"])),
            Cell("dropped" if alert["is_blocked"] else "passed"),
            Cell(alert["chain"], f"/chains/{alert['chain']}/#alerts"),
        ]
        for event in events[:ALERTS_SHOWN]
        for alert in [alert_data(event)]
    ]
    return [SitePanel("IDS alerts", ALERT_COLUMNS, rows, "No alerts.")]
