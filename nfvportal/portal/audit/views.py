"""The page of the audit log, for administrators."""

from django.http import HttpRequest, HttpResponse
from django.shortcuts import render

from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.audit.selectors import audit_data, audit_list
from nfvportal.portal.web.pages.listing import Choice, Column, listing_of

FILTERS = ("actor", "action", "subject")
COLUMNS = (
    Column("Time", "time", "id"),
    Column("User", "user", "actor"),
    Column("Action", "action", "action"),
    Column("Object", "object", "subject"),
    Column("Address", "address", "address"),
    Column("Values"),
)


def _choice(title: str, field: str) -> Choice:
    values = audit_list().order_by(field).values_list(field, flat=True).distinct()
    return Choice(title, field, field, {value: value for value in values if value})


@role_required(Role.ADMIN)
def index(request: HttpRequest) -> HttpResponse:
    """List the entries, newest first; ``FILTERS`` narrow the list."""
    rows = audit_list(**{name: request.GET.get(name, "")[:200].replace("\x00", "") for name in FILTERS})
    listing = listing_of(
        request,
        rows,
        COLUMNS,
        find_in=("actor", "action", "subject", "address"),
        choices=(_choice("User", "actor"), _choice("Action", "action")),
    )
    entries = [audit_data(entry) for entry in listing.page]
    return render(request, "audit/index.html", {"listing": listing, "entries": entries})
