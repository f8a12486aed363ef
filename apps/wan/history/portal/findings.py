"""The rules that find probable causes of trouble in a site's past. ``docs/timeline.md`` lists them for users."""

import time
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from math import ceil
from statistics import fmean
from typing import Any, Final

from apps.wan.history.engine.availability import Span, length_s, merged, overlap, without
from apps.wan.history.engine.call_quality import estimated_mos
from apps.wan.history.engine.outages import Cause, Outage
from apps.wan.history.portal.downtime import Downtime, LinkPast
from apps.wan.history.portal.minute_queries import gateway_minutes_sql, period_minutes_sql
from apps.wan.history.portal.models import BusiestHost, LanHost
from apps.wan.history.portal.series import sql_rows
from apps.wan.pairs.portal.link_badges import LOSS_RATIO
from apps.wan.pairs.portal.models import FailoverEvent
from apps.wan.pairs.portal.pair_lines import rate_text, size_text
from nfvportal.plugins import Finding, Period
from nfvportal.plugins.timeline import minute_runs
from nfvportal.portal.inventory.models import Device, Site
from nfvportal.portal.overview.site_tabs import tab_url
from nfvportal.portal.web.pages.durations import duration_text

# Limits of a minute's means.
RTT_MS, JITTER_MS, FULL_SHARE, CPU_PERCENT = 300, 30, 0.8, 90
# A host is named if it had this share of a full link's traffic.
HOST_SHARE: Final = 0.5
# Of each rule and link, the longest episodes.
MAX_EPISODES: Final = 20
MAX_NAMES: Final = 5
# The probes that a failure costs may be counted this much earlier or later.
AROUND_FAILURE_S: Final = 5
CAUSES: Final[Mapping[Cause, str]] = {
    "providers": "Its providers failed, not a gateway.",
    "headquarters": "Its headquarters had failed, not its providers.",
    "gateway": "Its gateway was off, or the agent was not running.",
    "unknown": "Its gateway has not reported yet whether it was running.",
}
_LIMITS: Final = {
    "loss_ratio_avg": f"{LOSS_RATIO}::real",
    "rtt_ms_avg": f"{RTT_MS}::real",
    "jitter_ms_avg": f"{JITTER_MS}::real",
    "rx_bps_avg": f"({FULL_SHARE} * %(download)s)::real",
    "tx_bps_avg": f"({FULL_SHARE} * %(upload)s)::real",
}
_IS_ABNORMAL: Final = " OR ".join(f"{name} >= {limit}" for name, limit in _LIMITS.items())
_HAS_ABNORMAL: Final = " OR ".join(f"{limit} <= ANY({name})" for name, limit in _LIMITS.items())
_ABNORMAL: Final = f"""
    SELECT date_part('epoch', minute) AS at_s, coalesce(loss_ratio_avg, 0) AS loss_ratio, rtt_ms_avg AS rtt_ms,
           coalesce(jitter_ms_avg, 0) AS jitter_ms,
           coalesce(rx_bps_avg, 0) AS download, coalesce(tx_bps_avg, 0) AS upload
    FROM ({period_minutes_sql(_HAS_ABNORMAL)}) m WHERE rtt_ms_avg IS NOT NULL AND ({_IS_ABNORMAL})
"""
_CPU: Final = gateway_minutes_sql("cpu_percent", packs="hour = ANY(%(hours)s)")
_BUSY_CPU: Final = f"SELECT at_s FROM ({_CPU}) m WHERE cpu_percent >= {CPU_PERCENT}"
Minutes = Mapping[float, Mapping[str, Any]]


def pair_url(link: LinkPast) -> str:
    """Return the page of a link's site pair, or of an uplink; empty if it was removed."""
    if link.is_removed:
        return ""
    return f"/wan/pairs/{link.pair}/" if link.pair else tab_url(link.site_id, "wan")


def _was(ended_s: float, window: Span) -> str:
    """Return the verb for a fault. One that lasts to the end of a range that ends now is not over."""
    return "has been" if time.time() - 60 < window[1] <= ended_s + 0.001 else "was"


def outage_findings(site: Site, outages: Sequence[Outage], downtime: Downtime) -> Iterator[Finding]:
    """Yield the times in which no headquarters reached a branch, or no uplink of another site worked."""
    for began_s, ended_s, cause in outages:
        state, evidence = "without Internet access", "No uplink passed its health checks."
        if downtime.is_connected(site.pk, began_s):
            state, evidence = "unreachable", "No probes passed on any link."
        verb, duration = _was(ended_s, downtime.window), _duration(ended_s - began_s)
        message = f"{site} {verb} {state} for {duration}. {CAUSES[cause]}"
        yield Finding("wan.outage", began_s, ended_s, message, [evidence], state="down")


def headquarters_findings(site: Site, served: Downtime) -> Iterator[Finding]:
    """Yield the times in which branches could not reach a headquarters through no fault of their own."""
    lost = {
        (link.site, outage[:2])
        for link in served.links.values()
        for outage in served.of_pair(link)
        if outage.cause == "headquarters"
    }
    spans = overlap((span for _, span in lost), [served.window])
    for began_s, ended_s in sorted(spans, key=lambda each: each[0] - each[1])[:MAX_EPISODES]:
        names = sorted({name for name, span in lost if span[0] < ended_s and span[1] > began_s})
        who = f"{len(names):,} branches" if names[1:] else names[0]
        listed = ", ".join(names[:MAX_NAMES]) + ", and others" * (len(names) > MAX_NAMES)
        message = f"{who} could not reach {site} for {_duration(ended_s - began_s)}."
        evidence = [
            f"No probes passed to {listed}. The headquarters had failed, not the branches' providers."
        ]
        yield Finding("wan.headquarters_down", began_s, ended_s, message, evidence, state="down")


def link_findings(
    link: LinkPast, downtime: Downtime, gateways: Sequence[Device], period: Period
) -> Iterator[Finding]:
    """Yield when a link was down, full, lossy or slow. Each minute gets the first of these that explains it."""
    margin_s = (
        0 if link.pair else AROUND_FAILURE_S
    )  # uplinks that fail together are not checked at one moment
    outages = (
        (began_s - margin_s, ended_s + margin_s) for began_s, ended_s, _ in downtime.of_site(link.site_id)
    )
    alone = without(downtime.of_link(link), outages)
    yield from _failures(link, alone, downtime.window)
    rates = {"download": link.capacity_bps, "upload": link.upload_bps or link.capacity_bps}
    given = {"link": link.number, "since": period.since, "until": period.until}
    minutes = {row["at_s"]: row for row in sql_rows(_ABNORMAL, given | rates)}
    if not minutes:
        return
    broken_s = _broken_seconds(link, downtime, period)

    def of(run: Sequence[float]) -> Minutes:
        return {at_s: minutes[at_s] for at_s in run}

    rest = set(minutes)
    for direction, rate_bps in rates.items():
        full = [at_s for at_s, row in minutes.items() if row[direction] >= FULL_SHARE * rate_bps]
        for run in _longest(minute_runs(full)):
            yield _full(link, direction, rate_bps, of(run), gateways)
        # The minutes in which it began and ended are only partly full.
        rest -= {at_s + offset for at_s in full for offset in (-60, 0, 60)}
    lossy = {at_s for at_s in rest if minutes[at_s]["loss_ratio"] - broken_s[at_s] / 60 >= LOSS_RATIO}
    losses = _longest(minute_runs(lossy))
    delays = _longest(each for each in minute_runs(rest - lossy - broken_s.keys()) if len(each) > 1)
    hours = [
        datetime.fromtimestamp(each, UTC)
        for each in {at_s - at_s % 3600 for run in losses + delays for at_s in run}
    ]
    busy = {
        row["at_s"]
        for each in gateways
        if hours
        for row in sql_rows(_BUSY_CPU, given | {"gateway": each.pk, "hours": hours})
    }
    for run in losses:
        loss = f"{100 * fmean(minutes[at_s]['loss_ratio'] for at_s in run):.1f} %"
        yield _impaired("wan.loss", link, f"{_provider(link)} lost {loss} of the packets", of(run), busy)
    for run in delays:
        yield _impaired("wan.latency", link, f"{_provider(link)} had high latency or jitter", of(run), busy)


def _longest(runs: Iterator[list[float]]) -> list[list[float]]:
    return sorted(runs, key=len, reverse=True)[:MAX_EPISODES]


def _broken_seconds(link: LinkPast, downtime: Downtime, period: Period) -> Counter[float]:
    """Return how much of each minute's loss a failure may explain."""
    broken_s = Counter[float]()
    for start_s, end_s in overlap(
        _breaks(link, downtime, period), [(period.since_s - 120, period.until_s + 120)]
    ):
        for at_s in range(int(start_s - AROUND_FAILURE_S) // 60 * 60, int(end_s + AROUND_FAILURE_S) + 1, 60):
            broken_s[at_s] += ceil(end_s - start_s)
    return broken_s


def _breaks(link: LinkPast, downtime: Downtime, period: Period) -> Iterator[Span]:
    """Yield all times without probes: also failover tests, and restarts of an agent."""
    yield from link.failovers
    yield from downtime.silences(link)
    tests = FailoverEvent.objects.filter(
        wan_link=link.number,
        is_drill=True,
        last_heard_at__range=(period.since - timedelta(hours=1), period.until),
    )
    for began, ended in tests.values_list("last_heard_at", "restored_at"):
        yield began.timestamp(), ended.timestamp() if ended else period.until_s


def _failures(link: LinkPast, spans: Sequence[Span], window: Span) -> Iterator[Finding]:
    """Failures that follow each other within minutes are one finding."""
    groups = merged((start_s, end_s + 120) for start_s, end_s in spans)
    for group in sorted(groups, key=lambda each: each[0] - each[1])[:MAX_EPISODES]:
        own = overlap(spans, [group])
        what = (
            f"failed {len(own)} times, for {_duration(length_s(own))} in all"
            if own[1:]
            else f"{_was(own[0][1], window)} down for {_duration(length_s(own))}"
        )
        noun, evidence = "Uplink", ["It failed its health checks, while another uplink worked."]
        if link.pair:
            noun, evidence = "Link", ["No probes passed on it, while the site was reachable by another link."]
        message = f"{noun} {link.name}{f' of {link.provider}' * bool(link.provider)} {what}."
        yield Finding("wan.link_down", own[0][0], own[-1][1], message, evidence, pair_url(link))


def _full(
    link: LinkPast, direction: str, rate_bps: int, minutes: Minutes, gateways: Sequence[Device]
) -> Finding:
    # Interface counters include what the provider's queue drops.
    mean_bps = fmean(min(rate_bps, row[direction]) for row in minutes.values())
    evidence = [
        f"The {direction} averaged {rate_text(mean_bps)} of {rate_text(rate_bps)}.",
        _quality(minutes),
    ]
    rows = BusiestHost.objects.filter(
        gateway__in=gateways,
        is_upload=direction == "upload",
        minute__in=[datetime.fromtimestamp(at_s, UTC) for at_s in minutes],
    )
    sizes = Counter[tuple[str, str]]()
    for address, name, size_bytes in rows.values_list("address", "name", "size_bytes"):
        sizes[address, name] += size_bytes
    what, url = f"The {direction} of {link.name} was full", pair_url(link)
    for (address, name), size_bytes in sizes.most_common(1):
        if size_bytes >= HOST_SHARE * mean_bps / 8 * 60 * len(minutes):
            what = f"Host {f'{name} ({address})' if name else address} filled the {direction} of {link.name}"
            evidence.insert(
                1,
                f"It {'sent' if direction == 'upload' else 'received'} {size_text(size_bytes)} over all links.",
            )
            host = LanHost.objects.filter(
                gateway__in=gateways, name=name, addresses__contains=[address]
            ).first()
            url = host.get_absolute_url() if host else url
    return Finding(
        "wan.link_full",
        min(minutes),
        max(minutes) + 60,
        f"{what} for {_duration(60 * len(minutes))}.",
        evidence,
        url,
    )


def _impaired(kind: str, link: LinkPast, what: str, minutes: Minutes, busy_cpu: set[float]) -> Finding:
    evidence = [_quality(minutes), "The link was not full."]
    if not busy_cpu.isdisjoint(minutes):
        evidence.append(f"The gateway's CPU was over {CPU_PERCENT} % busy, which can also cause this.")
    message = f"{what} on {link.name} for {_duration(60 * len(minutes))}."
    return Finding(kind, min(minutes), max(minutes) + 60, message, evidence, pair_url(link))


def _quality(minutes: Minutes) -> str:
    rtt_ms, jitter_ms, loss = (
        fmean(row[name] for row in minutes.values()) for name in ("rtt_ms", "jitter_ms", "loss_ratio")
    )
    return (
        f"RTT was {rtt_ms:.0f} ms, jitter {jitter_ms:.0f} ms and loss {100 * loss:.1f} %: "
        f"an estimated call quality of {estimated_mos(rtt_ms, jitter_ms, loss):.1f} out of 4.4."
    )


def _provider(link: LinkPast) -> str:
    return f"Provider {link.provider}" if link.provider else "The provider"


def _duration(duration_s: float) -> str:
    return duration_text(timedelta(seconds=max(1, duration_s))).removesuffix(" 00 s")
