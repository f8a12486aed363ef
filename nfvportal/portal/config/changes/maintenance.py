"""The page on which operators plan silences and maintenance windows."""

from django.http import HttpRequest, HttpResponse
from django.shortcuts import render
from django.utils import timezone

from nfvportal.portal.accounts.access import Role, role_required, within_sites
from nfvportal.portal.config.changes.pages import object_page, section_or_404
from nfvportal.portal.notices.models import Silence
from nfvportal.portal.web.pages.listing import Column, listing_of

COLUMNS = (
    Column("Reason", "reason", "reason"),
    Column("Site", "site", "site__name"),
    Column("Start", "start", "starts_at"),
    Column("End", "end", "ends_at"),
    Column("Repeats"),
    Column("Alarms"),
    Column("Created by", "user", "created_by"),
    Column("Actions"),
)


@role_required(Role.VIEWER, by_site=True)
def silences(request: HttpRequest, pk: int | None = None) -> HttpResponse:
    """List the windows that are not over; add one, or change one."""
    if pk or request.method == "POST":
        return object_page(request, "maintenance_windows", pk)
    rows = within_sites(Silence.objects.planned(timezone.now()), request.user, "site").order_by(
        "starts_at", "id"
    )
    listing = listing_of(request, rows, COLUMNS, find_in=("reason", "site__name", "tag", "created_by"))
    may_write = section_or_404("maintenance_windows", request).may_write(request.user)
    return render(request, "notices/silences.html", {"listing": listing, "may_write": may_write})
