"""The tracks and marks that ``wan`` adds to a site's timeline. ``findings.py`` has its findings."""

import math
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from datetime import timedelta
from typing import Any, Final

from django.db.models import Q
from django.utils import timezone

from apps.wan.history.engine.call_quality import estimated_mos
from apps.wan.history.portal.downtime import Downtime, LinkPast
from apps.wan.history.portal.findings import (
    headquarters_findings,
    link_findings,
    outage_findings,
    pair_url,
)
from apps.wan.history.portal.minute_queries import gateway_minutes_sql, period_minutes_sql
from apps.wan.history.portal.rate_history import rate_findings, rate_steps, rate_tracks
from apps.wan.history.portal.series import sql_rows
from apps.wan.pairs.portal.models import FailoverEvent
from apps.wan.zones.portal.selectors import denial_findings
from nfvportal.plugins import Mark, Period, Series, SiteHistory, Track
from nfvportal.portal.accounts.access import AnyUser
from nfvportal.portal.inventory.models import Device, Site

MAX_LINKS, MAX_GATEWAYS, MAX_FAILOVERS = 8, 4, 200
MINUTES_KEPT: Final = timedelta(days=32)
_MEASURES: Final = ("rtt_ms", "jitter_ms", "loss_ratio", "rx_bps", "tx_bps")
_BUCKET: Final = "floor(date_part('epoch', {}) / %(step)s) * %(step)s AS at_s"
_MEANS: Final = ", ".join(f"avg({name}_avg) AS {name}" for name in _MEASURES)
_BY_MINUTE: Final = f"SELECT {_BUCKET.format('minute')}, {_MEANS} FROM ({period_minutes_sql()}) m GROUP BY 1"
_BY_HOUR: Final = f"""
    SELECT {_BUCKET.format("hour")}, {_MEANS} FROM wan_linkhour
    WHERE wan_link_id = %(link)s AND hour >= date_trunc('hour', %(since)s) AND hour < %(until)s GROUP BY 1
"""
_FAST: Final = f"""
    SELECT {_BUCKET.format("at")}, {", ".join(f"avg({name}) AS {name}" for name in _MEASURES)} FROM wan_linksample
    WHERE wan_link_id = %(link)s AND at >= %(since)s AND at < %(until)s GROUP BY 1
"""
_LOAD: Final = f"""
    SELECT floor(at_s / %(step)s) * %(step)s AS at_s, avg(cpu_percent)::float8 AS cpu,
           avg(memory_percent)::float8 AS memory, avg(queue_drop_count)::float8 AS drops
    FROM ({gateway_minutes_sql("cpu_percent", "memory_percent", "queue_drop_count")}) m GROUP BY 1
"""
Row = dict[str, Any]


def site_history(site: Site, user: AnyUser, period: Period, addresses: Sequence[str]) -> SiteHistory:
    """Return the past of a site's gateways and links. Of a headquarters' links, those that failed most come first."""
    downtime = Downtime(user, period.since, period.until, site.pk)
    served = Downtime(user, period.since, period.until, site.pk, is_headquarters=True)
    _colour([*downtime.links.values(), *served.links.values()])
    links = sorted(downtime.links.values(), key=lambda link: link.name)
    remote = sorted(served.links.values(), key=lambda link: (-len(link.failovers), link.name))
    remote = sorted(remote[: max(0, MAX_LINKS - len(links))], key=lambda link: link.name)
    gateways = list(
        site.devices.filter(roles__contains=["wan.gateway"], stands_by=None).only("name", "site")[
            :MAX_GATEWAYS
        ]
    )
    outages = downtime.of_site(site.pk)
    failovers = list(_failovers([*links, *remote], period))
    shown, total = [*links[:MAX_LINKS], *remote], len(links) + len(served.links)
    tracks = [
        replace(each, title=f"{each.title}, {len(shown)} of {total:,} links") if total > len(shown) else each
        for each in _link_tracks(site, shown, period)
    ]
    steps = rate_steps(shown, period)
    tracks += rate_tracks(shown, steps, period)
    tracks += _load_tracks(gateways, period)
    lost = [*outage_findings(site, outages, downtime), *headquarters_findings(site, served)]
    marks = [Mark("Outage", each.since_s, each.message, "", each.until_s, "down") for each in lost]
    findings = [
        *lost,
        # Without the branch's gateways, no host is named: the user may be restricted to the headquarters.
        *(
            replace(each, message=f"At {link.site}: {each.message}")
            for link in remote
            for each in link_findings(link, served, (), period)
        ),
        *(each for link in links for each in link_findings(link, downtime, gateways, period)),
        *rate_findings(links, steps),
        *denial_findings(site, period, addresses),
    ]
    return SiteHistory(tracks, [*marks, *failovers], findings)


def _colour(links: Sequence[LinkPast]) -> None:
    """Give each link the colour of its card: its position in its pair, in the order of ``WanLink``."""
    counts: Counter[str] = Counter()
    for link in sorted(links, key=lambda link: (link.is_removed, -link.capacity_bps, link.name)):
        link.colour = counts[link.pair]
        counts[link.pair] += 1


def _link_tracks(site: Site, links: Sequence[LinkPast], period: Period) -> Iterator[Track]:
    rows = {link.number: _link_rows(link, period) for link in links}

    def lines(value_of: Callable[[LinkPast, Row], float | None]) -> list[Series]:
        return [
            Series(
                link.name,
                {
                    at_s: value
                    for at_s, row in rows[link.number].items()
                    if (value := value_of(link, row)) is not None
                },
                link.colour,
            )
            for link in links
        ]

    def scaled(name: str, factor: float = 1) -> Callable[[LinkPast, Row], float | None]:
        return lambda _, row: None if row[name] is None else factor * row[name]

    def rate(own: str, remote: str) -> Callable[[LinkPast, Row], float | None]:
        """Rates are measured at the branch."""
        return lambda link, row: scaled(own if link.site_id == site.pk else remote, 1e-6)(link, row)

    def mos(_: LinkPast, row: Row) -> float | None:
        return (
            None
            if row["rtt_ms"] is None
            else estimated_mos(row["rtt_ms"], row["jitter_ms"] or 0, row["loss_ratio"] or 0)
        )

    yield Track("wan.download", "Download", "Mbit/s", lines(rate("rx_bps", "tx_bps")))
    yield Track("wan.upload", "Upload", "Mbit/s", lines(rate("tx_bps", "rx_bps")))
    yield Track("wan.rtt", "RTT", "ms", lines(scaled("rtt_ms")))
    yield Track("wan.loss", "Packet loss", "%", lines(scaled("loss_ratio", 100)))
    yield Track("wan.jitter", "Jitter", "ms", lines(scaled("jitter_ms")))
    yield Track("wan.call_quality", "Estimated call quality", "MOS", lines(mos), (1, 4.6))


def _link_rows(link: LinkPast, period: Period) -> dict[int, Row]:
    """Return the means for each point, from the finest data that is kept."""
    is_hourly = period.step_s >= 3600 or period.since < timezone.now() - MINUTES_KEPT
    length_s = max(period.step_s, 3600 if is_hourly else 60)
    given = {"link": link.number, "since": period.since, "until": period.until, "step": length_s}
    rows = {
        int(row["at_s"]) + offset: row
        for row in sql_rows(_BY_HOUR if is_hourly else _BY_MINUTE, given)
        for offset in range(0, length_s, period.step_s)
    }
    if period.step_s < 60:
        rows |= {int(row["at_s"]): row for row in sql_rows(_FAST, given | {"step": period.step_s})}
    return rows


def _load_tracks(gateways: Sequence[Device], period: Period) -> Iterator[Track]:
    given = {"since": period.since, "until": period.until, "step": max(60, period.step_s)}
    rows = {each.name: sql_rows(_LOAD, given | {"gateway": each.pk}) for each in gateways}

    def lines(column: str, label: str) -> list[Series]:
        values = ((name, ((row["at_s"], row[column]) for row in own)) for name, own in rows.items())
        return [
            Series(f"{name} {label}".strip(), period.points(own, max(60, period.step_s)))
            for name, own in values
        ]

    yield Track("wan.queue_drops", "Queue drops", "packets/min", lines("drops", ""))
    yield Track(
        "wan.load",
        "Gateway CPU and memory",
        "%",
        [*lines("cpu", "CPU"), *lines("memory", "memory")],
        (0, 105),
    )


def _failovers(links: Sequence[LinkPast], period: Period) -> Iterator[Mark]:
    by_number = {link.number: link for link in links}
    for link in (link for link in links if not link.pair):
        for began_s, ended_s in link.failovers[:MAX_FAILOVERS]:
            yield Mark(
                "Failover",
                began_s,
                f"{link.name} was down",
                pair_url(link),
                min(period.until_s, ended_s),
                "warning",
            )
    rows = FailoverEvent.objects.filter(
        Q(restored_at=None) | Q(restored_at__gt=period.since),
        wan_link__in=by_number,
        last_heard_at__lt=period.until,
    )
    for number, began, ended, is_test in rows.values_list(
        "wan_link", "last_heard_at", "restored_at", "is_drill"
    )[:MAX_FAILOVERS]:
        link, until_s = by_number[number], min(period.until_s, ended.timestamp() if ended else math.inf)
        kind = "Failover test" if is_test else "Failover"
        yield Mark(
            kind,
            began.timestamp(),
            f"{link.name} was down",
            pair_url(link),
            until_s,
            "info" if is_test else "warning",
        )
