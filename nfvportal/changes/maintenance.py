"""The page on which operators plan silences and maintenance windows."""

from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, redirect, render
from django.utils import timezone
from django.views.decorators.http import require_POST

from nfvportal.accounts.access import Role, role_required, within_sites
from nfvportal.changes.pages import object_page
from nfvportal.notices.models import Silence
from nfvportal.notices.services import entity_delete
from nfvportal.pages.listing import Column, listing_of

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


@role_required(Role.OPERATOR, by_site=True)
def silences(request: HttpRequest, pk: int | None = None) -> HttpResponse:
    """List the windows that are not over; add one, or change one."""
    if pk or request.method == "POST":
        return object_page(request, "maintenance_windows", pk)
    rows = within_sites(Silence.objects.planned(timezone.now()), request.user, "site").order_by(
        "starts_at", "id"
    )
    listing = listing_of(request, rows, COLUMNS, find_in=("reason", "site__name", "tag", "created_by"))
    return render(request, "notices/silences.html", {"listing": listing})


@require_POST
@role_required(Role.OPERATOR, by_site=True)
def silence_delete(request: HttpRequest, pk: int) -> HttpResponse:
    """Deprecated: delete a window without a confirmation."""
    entity_delete(
        entity=get_object_or_404(within_sites(Silence.objects.all(), request.user, "site"), pk=pk),
        actor=request.user,
    )
    return redirect("silences")
