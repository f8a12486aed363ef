"""The app's first page: the newest connections that sensors see, and whether the sensors deliver."""

from collections.abc import Collection, Sequence
from datetime import timedelta
from typing import Final

from django.http import HttpRequest, HttpResponse
from django.shortcuts import render
from django.utils import timezone

from apps.mptcp.events import CONNECTIONS_SHOWN
from apps.mptcp.mapping import tokens_text
from apps.mptcp.models import Connection, ConnectionState
from apps.mptcp.selectors import connection_search, domain_list, mptcp_alarm_list, sensors_by_site
from apps.mptcp.views import cells
from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.web.pages.listing import Column, listing_of
from nfvportal.portal.web.pages.tables import Badge, Table, time_html

PROCESSED_WITHIN: Final = timedelta(seconds=10)
SITES_NAMED: Final = 3
EMPTY: Final = (
    "No connections yet. Add a sensor or a collector to see live traffic, or upload a capture file."
)


@role_required(Role.VIEWER)
def index(request: HttpRequest) -> HttpResponse:
    """List the live connections: active ones first, then those with the most subflows."""
    newest = connection_search().filter(capture=None).defer("domain__snapshot")[:CONNECTIONS_SHOWN]
    rows = sorted(newest, key=lambda row: (_rank(row), -row.subflow_count))
    alarm_keys = list(mptcp_alarm_list().filter(closed_at=None).values_list("key", flat=True))
    alarmed = set(alarm_keys)
    columns = [
        Column("Connection", "client", "client", cell=cells.connection_link),
        Column("State", "state", _rank, cell=lambda row: _badge(row, alarmed)),
        Column("Subflows", "subflows", "subflow_count", is_number=True),
        Column("Confidence", "confidence", _confidence, is_number=True, cell=cells.confidence_text),
        Column("Evidence", cell=lambda row: cells.evidence_tags(row.evidence_kinds)),
        Column("Coverage", "coverage", _coverage, is_number=True, cell=cells.coverage_text),
        Column("Tokens", cell=cells.tokens_html),
        Column("Site", "site", _site),
        Column("Last seen", "last", "last_s", cell=lambda row: time_html(row.last_s)),
    ]
    listing = listing_of(request, rows, columns, find_in=[_text, lambda row: _badge(row, alarmed).text])
    badge, summary = _status(rows, len(alarm_keys))
    table = Table("connections", "Connections", columns, listing, EMPTY)
    context = {"listing": listing, "table": table, "badge": badge, "summary": summary}
    return render(request, "mptcp/index.html", context)


def _rank(row: Connection) -> int:
    return (ConnectionState.ACTIVE, ConnectionState.IDLE, ConnectionState.ENDED).index(
        ConnectionState(row.state)
    )


def _confidence(row: Connection) -> float | None:
    return row.confidence if row.subflow_count > 1 else None


def _coverage(row: Connection) -> float | None:
    return min(cells.coverages(row), default=None)


def _site(row: Connection) -> str:
    return row.domain.site.name if row.domain else ""


def _text(row: Connection) -> str:
    return " ".join([row.client, row.server, *row.addresses, *tokens_text(row.tokens), _site(row)])


def _badge(row: Connection, alarm_keys: Collection[str]) -> Badge:
    if f"connection:{row.pk}" in alarm_keys and not getattr(row, "is_blocked", False):
        return Badge("warning", f"{row.state}, alarm")
    return cells.connection_badge(row)


def _status(rows: Sequence[Connection], alarm_count: int) -> tuple[Badge, str]:
    sampled = sensors_by_site().keys()
    recent = domain_list().filter(worked_at__gte=timezone.now() - PROCESSED_WITHIN)
    missing = sorted(sampled - set(recent.values_list("site__name", flat=True)))
    active = [row for row in rows if row.state == ConnectionState.ACTIVE]
    scope = f" among the newest {CONNECTIONS_SHOWN}" if len(rows) == CONNECTIONS_SHOWN else ""
    multipath_count = sum(row.subflow_count > 1 for row in active)
    summary = (
        f"{cells.counted(len(active), 'active connection')}{scope}, {multipath_count} with multiple subflows."
    )
    if missing:
        named = cells.counted(len(missing), "site") if len(missing) > SITES_NAMED else ", ".join(missing)
        summary = f"No sensor data from {named}. {summary}"
    if alarm_count:
        return Badge("down", cells.counted(alarm_count, "alarm")), summary
    if missing:
        return Badge("degraded", "degraded"), summary
    return Badge("up", "sampling") if sampled else Badge("idle", "no sensors"), summary
