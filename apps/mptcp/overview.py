"""What the app adds to the overview, the site pages and the search."""

from contextlib import suppress
from datetime import timedelta
from typing import Final

from django.db.models import Count, F, Q
from django.db.models.functions import Floor, Greatest
from django.urls import reverse
from django.utils import timezone

from apps.mptcp.mapping import flow_key, token_parse
from apps.mptcp.models import Capture, Connection, ConnectionState, Observer, Verdict
from apps.mptcp.selectors import connection_search, mptcp_alarm_list, sampling_devices
from nfvportal.common.errors import InvalidInputError
from nfvportal.plugins import Cell, Chart, Metric, SearchHit, SiteSection, Tile
from nfvportal.plugins.overview import State
from nfvportal.portal.accounts.access import AnyUser, Role, has_role
from nfvportal.portal.inventory.models import Site

# Devices report every second, and the portal stores every second report.
REPORTS_WITHIN: Final = timedelta(seconds=15)
CHART_MINUTES: Final = 60
SITE_ROWS: Final = 20
CURRENT: Final = (ConnectionState.ACTIVE, ConnectionState.IDLE)


def tile() -> Tile:
    """Return the state of sensors and collectors, and the number of live connections."""
    now = timezone.now()
    reporting = Observer.objects.filter(told_at__gte=now - REPORTS_WITHIN).values("device")
    devices = sampling_devices().aggregate(total=Count("pk"), up=Count("pk", filter=Q(pk__in=reporting)))
    if not devices["total"]:
        return Tile("idle", "no sensors")
    active = Connection.objects.filter(capture=None, state=ConnectionState.ACTIVE).aggregate(
        total=Count("pk"), multipath=Count("pk", filter=Q(subflow_count__gt=1))
    )
    metrics = [
        Metric("Active connections", f"{active['total']:,}"),
        Metric("With 2+ subflows", f"{active['multipath']:,}"),
        Metric("Sensors reporting", f"{devices['up']:,} of {devices['total']:,}"),
        Metric("Block rules", f"{Verdict.objects.filter(ended_at=None).count():,}"),
    ]
    state, status = _status(
        devices["total"] - devices["up"], mptcp_alarm_list().filter(closed_at=None).count()
    )
    return Tile(state, status, metrics, _connections_chart(now.timestamp()))


def _status(missing_count: int, alarm_count: int) -> tuple[State, str]:
    if missing_count:
        return "degraded", f"{missing_count:,} not reporting"
    if alarm_count:
        return "degraded", f"{alarm_count:,} alarm{'' if alarm_count == 1 else 's'}"
    return "up", "sampling"


def _connections_chart(now_s: float) -> Chart:
    """Return how many connections were open in each of the last minutes. One query."""
    start_s = now_s - CHART_MINUTES * 60
    spans = (
        Connection.objects.filter(capture=None, last_s__gte=start_s)
        .exclude(state=ConnectionState.GONE)
        .annotate(
            begin=Floor(Greatest(F("first_s") - start_s, 0.0) / 60), end=Floor((F("last_s") - start_s) / 60)
        )
        .order_by()
        .values_list("begin", "end")
        .annotate(count=Count("pk"))
    )
    counts = [0] * CHART_MINUTES
    for begin, end, count in spans:
        for minute in range(int(begin), min(int(end) + 1, CHART_MINUTES)):
            counts[minute] += count
    return Chart(
        "Connections, last hour", "", [(start_s + 60 * (at + 1), count) for at, count in enumerate(counts)]
    )


def site_connections(site: Site, user: AnyUser) -> SiteSection:
    """Return a site's current connections. Site-restricted users cannot open them, and get none."""
    rows = connection_search(domain=site.name).filter(state__in=CURRENT)
    if not has_role(user, Role.VIEWER):
        rows = rows.none()
    cells = [
        [Cell(_title(row), _url(row)), _state_cell(row), Cell(str(row.subflow_count))]
        for row in rows.order_by("state", "-subflow_count", "-id")[:SITE_ROWS]
    ]
    url = reverse("mptcp-history", query={"site": site.name})
    return SiteSection("MPTCP connections", ["Connection", "State", "Subflows"], cells, rows.count(), url)


def _state_cell(row: Connection) -> Cell:
    if getattr(row, "is_blocked", False):
        return Cell("blocked", state="down")
    return Cell(row.state, state="up" if row.state == ConnectionState.ACTIVE else "idle")


def search_connections(user: AnyUser, text: str, limit: int) -> list[SearchHit]:
    """Find connections by a complete IP address or token; both are indexed, and the table can be large."""
    if not has_role(user, Role.VIEWER):
        return []
    rows = Connection.objects.none()
    with suppress(InvalidInputError):
        rows = connection_search(address=flow_key(text, 0, text, 0).a)
    with suppress(InvalidInputError):
        rows = connection_search(token=token_parse(text))
    return [
        SearchHit(_title(row), _url(row), f"{row.state}, {row.domain or f'capture {row.capture_id}'}")
        for row in rows[:limit]
    ]


def search_captures(user: AnyUser, text: str, limit: int) -> list[SearchHit]:
    """Find captures by file name."""
    if not has_role(user, Role.VIEWER):
        return []
    return [
        SearchHit(row.file_name, reverse("mptcp-capture-page", args=[row.pk]), row.state)
        for row in Capture.objects.filter(file_name__icontains=text)[:limit]
    ]


def _title(row: Connection) -> str:
    return f"{row.client} → {row.server}"


def _url(row: Connection) -> str:
    return reverse("mptcp-connection-page", args=[row.pk])
