"""The measured rates of links, for a site's timeline."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from datetime import timedelta
from typing import Final, NamedTuple

from django.db.models import Q
from django.utils import timezone

from apps.wan.history.engine.availability import merged
from apps.wan.history.portal.downtime import LinkPast
from apps.wan.history.portal.findings import MAX_EPISODES, pair_url
from apps.wan.history.portal.models import MeasuredRate
from apps.wan.pairs.portal.pair_lines import rate_text
from nfvportal.plugins import Finding, Period, Series, Track
from nfvportal.portal.web.pages.durations import duration_text

DIRECTIONS: Final = ("download", "upload")
# A finding needs a rate below this share of the bandwidth, for so long.
SLOWED_SHARE, LEAST_S = 0.5, 30


class RateStep(NamedTuple):
    """A time in which a link had one rate in each of ``DIRECTIONS``; ``None`` is its bandwidth."""

    since_s: float
    until_s: float
    rates_bps: tuple[int | None, int | None]


Steps = Mapping[int, Sequence[RateStep]]


def rate_steps(links: Sequence[LinkPast], period: Period) -> Steps:
    """Return the steps within a period, for each link that was measured, by its number. One query."""
    own = MeasuredRate.objects.filter(wan_link__in=[link.number for link in links], at__lt=period.until)
    earlier = own.filter(at__lt=period.since).order_by("wan_link_id", "-at").distinct("wan_link_id")
    rows = own.filter(Q(at__gte=period.since) | Q(pk__in=earlier.values("pk"))).order_by("-at")
    steps: dict[int, list[RateStep]] = defaultdict(list)
    for number, at, *rates in rows.values_list("wan_link", "at", "down_bps", "up_bps"):
        until_s = (
            steps[number][-1].since_s if steps[number] else min(period.until, timezone.now()).timestamp()
        )
        steps[number].append(RateStep(max(period.since_s, at.timestamp()), until_s, (rates[0], rates[1])))
    return steps


def rate_tracks(links: Sequence[LinkPast], steps: Steps, period: Period) -> Iterator[Track]:
    """Yield a track for each direction, with the lowest rate in each point."""
    for at, direction in enumerate(DIRECTIONS if steps else ()):
        lines = []
        for link in (link for link in links if link.number in steps):
            points: dict[int, float] = {}
            for since_s, until_s, rates_bps in steps[link.number]:
                mbps = (rates_bps[at] or _bandwidths(link)[at]) / 1e6
                for at_s in range(
                    int(since_s // period.step_s * period.step_s), int(until_s) + 1, period.step_s
                ):
                    points[at_s] = min(mbps, points.get(at_s, mbps))
            lines.append(Series(link.name, points, link.colour))
        yield Track(f"wan.measured_{direction}", f"Measured {direction} capacity", "Mbit/s", lines)


def rate_findings(links: Sequence[LinkPast], steps: Steps) -> Iterator[Finding]:
    """Yield when a link delivered far less than its bandwidth."""
    for link in links:
        for at, (direction, whole_bps) in enumerate(zip(DIRECTIONS, _bandwidths(link), strict=True)):
            own = [(each, each.rates_bps[at] or whole_bps) for each in steps.get(link.number, ())]
            slow = [(each, bps) for each, bps in own if bps < SLOWED_SHARE * whole_bps]
            spans = sorted(merged(each[:2] for each, _ in slow), key=lambda span: span[0] - span[1])
            for since_s, until_s in (span for span in spans[:MAX_EPISODES] if span[1] - span[0] >= LEAST_S):
                least_bps = min(bps for each, bps in slow if since_s <= each.since_s <= until_s)
                duration = duration_text(timedelta(seconds=until_s - since_s)).removesuffix(" 00 s")
                message = f"The {direction} of {link.name} was slower than its bandwidth for {duration}."
                evidence = [f"It delivered as little as {rate_text(least_bps)} of {rate_text(whole_bps)}."]
                yield Finding("wan.link_slow", since_s, until_s, message, evidence, pair_url(link))


def _bandwidths(link: LinkPast) -> tuple[int, int]:
    return link.capacity_bps, link.upload_bps or link.capacity_bps
