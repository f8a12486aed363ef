"""The page of the audit log, for administrators."""

from django.http import HttpRequest, HttpResponse
from django.shortcuts import render

from nfvportal.accounts.access import Role, role_required
from nfvportal.audit.selectors import audit_data, audit_list
from nfvportal.pages.listing import Choice, Column, listing_of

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
    """List the entries, newest first; ``?subject=`` limits them to one object."""
    listing = listing_of(
        request,
        audit_list(subject=request.GET.get("subject", "").replace("\x00", "")),
        COLUMNS,
        find_in=("actor", "action", "subject", "address"),
        choices=(_choice("User", "actor"), _choice("Action", "action")),
    )
    entries = [audit_data(entry) for entry in listing.page]
    return render(request, "audit/index.html", {"listing": listing, "entries": entries})
