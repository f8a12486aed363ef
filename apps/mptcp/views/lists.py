"""The lists of stored connections, block rules and sites."""

from typing import Final

from django.db.models import Case, Func, TextField, Value, When
from django.http import HttpRequest, HttpResponse
from django.shortcuts import render
from django.urls import reverse
from django.utils.html import format_html

from apps.mptcp.models import AssociationDomain, Capture, Connection, ConnectionState, Verdict
from apps.mptcp.selectors import connection_search, domain_list, sensors_by_site
from apps.mptcp.views import cells
from nfvportal.plugins import Cell
from nfvportal.portal.accounts.access import Role, has_role, role_required
from nfvportal.portal.web.pages.listing import Choice, Column, listing_of
from nfvportal.portal.web.pages.tables import Badge, Table, time_html
from nfvportal.portal.web.pages.units import count_text

TOKENS_AS_TEXT: Final = Func(
    "tokens",
    template="array_to_string(ARRAY(SELECT lpad(to_hex(t), 8, '0') FROM unnest(%(expressions)s) t), ' ')",
    output_field=TextField(),
)
FIND_IN: Final = ("client", "server", "addresses", "tokens_text")


@role_required(Role.VIEWER)
def history(request: HttpRequest) -> HttpResponse:
    """List all stored connections, live and from captures."""
    columns = [
        Column("Connection", "client", "client", cell=cells.connection_link),
        Column("State", "state", "state", cell=cells.connection_badge),
        Column("Subflows", "subflows", "subflow_count", is_number=True),
        Column("Tokens", cell=cells.tokens_html),
        Column("Source", "source", "domain__site__name", cell=_source),
        Column("First seen", "first", "first_s", cell=lambda row: time_html(row.first_s)),
        Column("Last seen", "last", "last_s", cell=lambda row: time_html(row.last_s)),
    ]
    states = {state.value: state.value for state in ConnectionState if state != ConnectionState.GONE}
    sites = domain_list().values_list("site__name", flat=True)
    captures = Capture.objects.values_list("pk", "file_name")
    choices = [
        Choice("State", "state", "state", states),
        Choice("Site", "site", "domain__site__name", {name: name for name in sites}),
        Choice("Capture", "capture", "capture_id", {str(pk): name for pk, name in captures}),
    ]
    rows = (
        connection_search()
        .select_related("capture")
        .defer("domain__snapshot")
        .alias(tokens_text=TOKENS_AS_TEXT)
    )
    listing = listing_of(request, rows, columns, find_in=FIND_IN, choices=choices)
    table = Table("connections", "Connections table", columns, listing, "No connections yet.")
    return render(request, "mptcp/history.html", {"listing": listing, "table": table})


def _source(row: Connection) -> Cell | None:
    if row.capture:
        return Cell(
            cells.wrapped(row.capture.file_name), reverse("mptcp-capture-page", args=[row.capture_id])
        )
    return _site(row.domain) if row.domain else None


def _site(row: AssociationDomain) -> Cell:
    return Cell(row.site.name, row.site.get_absolute_url())


@role_required(Role.VIEWER)
def block_rules(request: HttpRequest) -> HttpResponse:
    """List block rules, active ones first."""
    can_operate = has_role(request.user, Role.OPERATOR)

    def state_cell(rule: Verdict) -> list[object]:
        badge = Badge("idle", "ended") if rule.ended_at else Badge("alarm", "active")
        return [badge, cells.unblock_button(rule, can_operate=can_operate)]

    columns = [
        Column("Connection", "client", "connection__client", cell=_blocked),
        Column("State", "state", "state", cell=state_cell),
        Column("Reason", "reason", "reason", cell=cells.rule_reason),
        Column(
            "Created", "created", "created_at", cell=lambda rule: [rule.created_at, f"by {rule.created_by}"]
        ),
        Column("Until", cell=lambda rule: rule.ended_at or rule.expires_at),
        Column("Scope", cell=_scope),
    ]
    state = Case(When(ended_at=None, then=Value("active")), default=Value("ended"))
    rows = (
        Verdict.objects.select_related("connection__domain__site")
        .defer("connection__domain__snapshot")
        .annotate(state=state)
        .order_by("state", "-id")
    )
    choices = [Choice("State", "state", "state", {"active": "active", "ended": "ended"})]
    find_in = ["connection__client", "connection__server", "flows", "reason", "created_by"]
    listing = listing_of(request, rows, columns, find_in=find_in, choices=choices)
    empty = "No block rules. Open a connection to block it."
    table = Table("block-rules", "Block rules table", columns, listing, empty, lambda rule: rule.pk)
    return render(request, "mptcp/block_rules.html", {"listing": listing, "table": table})


def _blocked(rule: Verdict) -> str:
    return cells.connection_link(rule.connection) if rule.connection else cells.ends_html(*rule.endpoints)


def _scope(rule: Verdict) -> str:
    if rule.flows:
        return f"All sites, {cells.counted(len(rule.flows), 'subflow')}"
    return str(rule.connection.domain) if rule.connection and rule.connection.domain else "All sites"


@role_required(Role.VIEWER)
def sites(request: HttpRequest) -> HttpResponse:
    """List the association domains with their counters."""
    devices = sensors_by_site()
    columns = [
        Column("Site", "site", "site__name", cell=_site),
        Column("Sensors and collectors", cell=lambda row: ", ".join(devices.get(row.site.name, ["none"]))),
        _counter("Tracked subflows", "subflows", "subflow_count"),
        _counter("Records", "records", "record_count"),
        Column("Dropped", "dropped", "dropped_count", is_number=True, cell=_dropped),
        Column("Last processed", "processed", "worked_at"),
    ]
    listing = listing_of(request, domain_list().defer("snapshot"), columns, find_in=["site__name"])
    table = Table("domains", "Sites table", columns, listing, "No site has a sensor or collector yet.")
    return render(request, "mptcp/sites.html", {"listing": listing, "table": table})


def _counter(title: str, name: str, field: str) -> Column:
    return Column(title, name, field, is_number=True, cell=lambda row: count_text(getattr(row, field)))


def _dropped(row: AssociationDomain) -> Cell:
    last = format_html("last {}", time_html(row.dropped_at)) if row.dropped_at else ""
    return Cell(count_text(row.dropped_count), detail=last)
