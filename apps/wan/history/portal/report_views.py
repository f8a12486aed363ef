"""The monthly report: availability by site, provider and link, and the details of one link."""

import math
from collections import defaultdict
from collections.abc import Callable, Sequence
from datetime import UTC, datetime, timedelta
from operator import itemgetter
from typing import Any, Final

from django.http import HttpRequest, HttpResponse
from django.shortcuts import render
from django.urls import reverse
from django.utils import timezone

from apps.wan.events import LinkReport, SiteReport
from apps.wan.history.portal.report import month_report
from nfvportal.plugins import Cell
from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.web.pages.durations import duration_text
from nfvportal.portal.web.pages.listing import Column, listing_of
from nfvportal.portal.web.pages.tables import Table, time_html
from nfvportal.portal.web.pages.units import (
    NONE,
    count_text,
    milliseconds_text,
    percent_text,
    rate_text,
    size_text,
)

MONTHS_KEPT: Final = 13
SITES_SHOWN: Final = 20
HOUR_S: Final = 3600
CAUSES: Final = {"gateway": "gateway off", "unknown": "not known yet"}


@role_required(Role.VIEWER, by_site=True)
def report(request: HttpRequest) -> HttpResponse:
    """Show the month in ``?month=``, and the link in ``?link=``."""
    now = timezone.now()
    count = 12 * now.year + now.month - 1
    months = [f"{number // 12}-{number % 12 + 1:02}" for number in range(count, count - MONTHS_KEPT, -1)]
    month = next((each for each in months if each == request.GET.get("month")), months[0])
    since = datetime.strptime(month, "%Y-%m").replace(tzinfo=UTC)
    until = min(now, (since + timedelta(days=31)).replace(day=1))
    since_s, until_s = int(since.timestamp()), math.ceil(until.timestamp())
    sites, links = month_report(request.user, since, until)
    columns = _link_columns(request, month, until_s - since_s)
    listing = listing_of(
        request, links, columns, find_in=[itemgetter(key) for key in ("link", "site", "provider")]
    )
    context = {
        "months": months,
        "month": month,
        "site_count": len(sites),
        "sites_shown": SITES_SHOWN,
        "sites": _site_table(sites[:SITES_SHOWN], since_s, until_s),
        "providers": _provider_table(links),
        "listing": listing,
        "links": Table("links", "Links as a table", columns, listing, "No WAN links yet."),
    }
    if chosen := next((each for each in links if each["link"] == request.GET.get("link")), None):
        context |= _link_details(chosen, sites, since_s, until_s)
    return render(request, "wan/report.html", context)


def _span(time_s: float) -> str:
    return duration_text(timedelta(seconds=time_s))


def _availability_text(ratio: float | None) -> str:
    """It is never rounded up: 100 % means no failure at all."""
    if ratio is None:
        return NONE
    return "100 %" if ratio == 1 else f"{math.floor(ratio * 1e5) / 1e3:.3f} %"


def _number(title: str, key: str, cell: Callable[[Any], str] = count_text) -> Column:
    """Return a sortable column; ``cell`` formats its value."""
    return Column(title, key, itemgetter(key), is_number=True, cell=lambda row: cell(row[key]))


def _counted(title: str, key: str, cell: Callable[[Any], str] = count_text) -> Column:
    """Return a column whose zero means nothing until something was measured."""

    def text(row: Any) -> str:
        return cell(row[key]) if row[key] or row["known_s"] else NONE

    return Column(title, key, itemgetter(key), is_number=True, cell=text)


def _downtime_columns(failures_title: str, period_s: float) -> list[Column]:
    def availability(row: LinkReport | SiteReport) -> str:
        is_partial = 0 < row["known_s"] < period_s - HOUR_S  # an hour is missing while it is rolled up
        text = _availability_text(row["availability"])
        return f"{text} of {_span(row['known_s'])}" if is_partial else text

    return [
        Column("Availability", "availability", itemgetter("availability"), is_number=True, cell=availability),
        _counted(failures_title, "failure_count"),
        _counted("Downtime", "down_s", _span),
        _number("Longest", "longest_s", lambda time_s: _span(time_s) if time_s else NONE),
        _number("Maintenance", "maintenance_s", lambda time_s: _span(time_s) if time_s else NONE),
    ]


def _site_table(sites: Sequence[SiteReport], since_s: int, until_s: int) -> Table:
    def link(row: SiteReport) -> Cell:
        return Cell(
            row["site"],
            reverse("site-timeline", args=[row["site_id"]], query={"since": since_s, "until": until_s}),
        )

    def causes(row: SiteReport) -> str:
        return ", ".join(dict.fromkeys(CAUSES.get(each["cause"], each["cause"]) for each in row["failures"]))

    columns = [
        Column("Site", cell=link),
        *_downtime_columns("Outages", until_s - since_s),
        Column("Causes", cell=causes),
    ]
    return Table("sites", "Sites as a table", columns, sites, "No sites with uplinks yet.")


def _provider_table(links: Sequence[LinkReport]) -> Table:
    by_provider = defaultdict[str, list[Any]](list)
    for link in links:
        by_provider[link["provider"]].append(link)
    rows = []
    for name, own in by_provider.items():
        keys = "known_s", "down_s", "failure_count", "rx_bytes", "tx_bytes"
        sums = {key: sum(link[key] or 0 for link in own) for key in keys}
        is_known = any(link["availability"] is not None for link in own)
        availability = 1 - sums["down_s"] / sums["known_s"] if is_known else None
        rows.append({**sums, "name": name or "Not set", "link_count": len(own), "availability": availability})
    columns = [
        Column("Provider", cell=itemgetter("name")),
        _number("Links", "link_count"),
        _number("Availability", "availability", _availability_text),
        _counted("Failures", "failure_count"),
        _counted("Downtime", "down_s", _span),
        _number("Received", "rx_bytes", size_text),
        _number("Sent", "tx_bytes", size_text),
    ]
    return Table("providers", "Providers as a table", columns, rows, "No WAN links yet.")


def _peak(row: LinkReport) -> str:
    if row["busiest_bps"] is None or not row["capacity_bps"]:
        return rate_text(row["busiest_bps"])
    peak_bps = min(
        row["busiest_bps"], row["capacity_bps"]
    )  # counters include what the provider's queue drops
    return f"{rate_text(peak_bps)}, {percent_text(peak_bps / row['capacity_bps'])}"


def _link_columns(request: HttpRequest, month: str, period_s: float) -> list[Column]:
    def link(row: LinkReport) -> Cell:
        query = request.GET.copy()
        query["month"], query["link"] = month, row["link"]
        return Cell(row["link"], f"?{query.urlencode()}#one-title")

    return [
        Column("Link", "link", itemgetter("link"), cell=link),
        Column("Site", "site", itemgetter("site")),
        Column("Provider", "provider", itemgetter("provider")),
        *_downtime_columns("Failures", period_s),
        _number("RTT", "rtt_ms_avg", milliseconds_text),
        _number("Loss", "loss_ratio", percent_text),
        _number("Received", "rx_bytes", size_text),
        _number("Sent", "tx_bytes", size_text),
        Column("Peak", "busiest_bps", itemgetter("busiest_bps"), is_number=True, cell=_peak),
    ]


def _link_details(
    link: LinkReport, sites: Sequence[SiteReport], since_s: int, until_s: int
) -> dict[str, Any]:
    volumes = [
        Column("Class", cell=lambda row: row["name"].capitalize()),
        _number("Received", "rx_bytes", size_text),
        _number("Sent", "tx_bytes", size_text),
    ]
    failures = [
        Column("Start", cell=lambda row: time_html(row["began_s"])),
        Column("End", cell=lambda row: time_html(row["ended_s"])),
        Column("Duration", is_number=True, cell=lambda row: _span(row["ended_s"] - row["began_s"])),
    ]
    no_volumes = "Volumes by class are counted on the links between sites that have QoS."
    site_id = next((each["site_id"] for each in sites if each["site"] == link["site"]), None)
    return {
        "chosen": {**link, "since_s": since_s, "until_s": until_s},
        "timeline_url": site_id and reverse("site-timeline", args=[site_id]),
        "volumes": Table("volumes", "Traffic classes on the link", volumes, link["classes"], no_volumes),
        "failures": Table(
            "failures", "Failures of the link", failures, link["failures"], "No failures in this month."
        ),
    }
