"""The lists that the server filters, sorts and pages: connection history, captures, block rules and sites."""

from django.db.models import Case, Func, TextField, Value, When
from django.http import HttpRequest, HttpResponse
from django.shortcuts import render

from apps.mptcp.formats.capture_options import CaptureOptions
from apps.mptcp.models import Capture, CaptureState, ConnectionState, Verdict
from apps.mptcp.selectors import capture_list, connection_search, domain_list, sensors_by_site
from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.web.pages.listing import Choice, Column, listing_of

TOKENS_AS_TEXT = Func(
    "tokens",
    template="array_to_string(ARRAY(SELECT lpad(to_hex(t), 8, '0') FROM unnest(%(expressions)s) t), ' ')",
    output_field=TextField(),
)


@role_required(Role.VIEWER)
def history(request: HttpRequest) -> HttpResponse:
    """List all stored connections, live and from captures."""
    columns = [
        Column("Connection", "client", "client"),
        Column("State", "state", "state"),
        Column("Subflows", "subflows", "subflow_count", is_number=True),
        Column("Tokens"),
        Column("Source", "source", "domain__site__name"),
        Column("First seen", "first", "first_s"),
        Column("Last seen", "last", "last_s"),
    ]
    states = {state.value: state.value for state in ConnectionState if state != ConnectionState.GONE}
    sites = domain_list().values_list("site__name", flat=True)
    captures = Capture.objects.values_list("pk", "file_name")
    choices = [
        Choice("State", "state", "state", states),
        Choice("Site", "site", "domain__site__name", {name: name for name in sites}),
        Choice("Capture", "capture", "capture_id", {str(pk): name for pk, name in captures}),
    ]
    rows = connection_search().select_related("capture").annotate(tokens_text=TOKENS_AS_TEXT)
    find_in = ["client", "server", "addresses", "tokens_text"]
    listing = listing_of(request, rows, columns, find_in=find_in, choices=choices)
    return render(request, "mptcp/history.html", {"listing": listing})


@role_required(Role.VIEWER)
def captures(request: HttpRequest) -> HttpResponse:
    """List uploaded captures."""
    columns = [
        Column("File", "file", "file_name"),
        Column("State", "state", "state"),
        Column("Size", "size", "size_bytes", is_number=True),
        Column("Connections", "connections", "report__connection_count", is_number=True),
        Column("Subflows", "subflows", "report__subflow_count", is_number=True),
        Column("Packets analysed"),
        Column("Uploaded", "uploaded", "created_at"),
    ]
    choices = [Choice("State", "state", "state", {state: state for state in CaptureState.values})]
    listing = listing_of(request, capture_list(), columns, find_in=["file_name"], choices=choices)
    rows = [(row, CaptureOptions(**row.options).is_complete) for row in listing.page]
    return render(request, "mptcp/captures.html", {"listing": listing, "rows": rows})


@role_required(Role.VIEWER)
def block_rules(request: HttpRequest) -> HttpResponse:
    """List block rules, active ones first."""
    columns = [
        Column("Connection", "client", "connection__client"),
        Column("State", "state", "state"),
        Column("Reason", "reason", "reason"),
        Column("Created", "created", "created_at"),
        Column("Until"),
        Column("Scope"),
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
    return render(request, "mptcp/block_rules.html", {"listing": listing})


@role_required(Role.VIEWER)
def sites(request: HttpRequest) -> HttpResponse:
    """List the association domains with their counters."""
    columns = [
        Column("Site", "site", "site__name"),
        Column("Sensors and collectors"),
        Column("Tracked subflows", "subflows", "subflow_count", is_number=True),
        Column("Records", "records", "record_count", is_number=True),
        Column("Dropped", "dropped", "dropped_count", is_number=True),
        Column("Last processed", "processed", "worked_at"),
    ]
    listing = listing_of(request, domain_list().defer("snapshot"), columns, find_in=["site__name"])
    devices = sensors_by_site()
    rows = [(row, devices.get(row.site.name, [])) for row in listing.page]
    return render(request, "mptcp/sites.html", {"listing": listing, "rows": rows})
