"""The page on which operators plan silences and maintenance windows."""

import re
from typing import Any

from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, redirect, render
from django.utils import timezone
from django.views.decorators.http import require_POST

from nfvportal.portal.accounts.access import Role, role_required, within_sites
from nfvportal.portal.accounts.drafts import SEEN
from nfvportal.portal.config.changes.pages import object_page, section_or_404
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.notices.models import Silence
from nfvportal.portal.notices.services import entity_delete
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
    number = request.POST.get("site", "")
    # Deprecated: scripts give the site's ID. The form, which has a token, gives its name.
    if SEEN not in request.POST and re.fullmatch("[0-9]{1,18}", number):
        sites = within_sites(Site.objects.filter(pk=number), request.user, "pk")
        data: Any = request.POST.copy()
        data["site"], request.POST = sites.values_list("name", flat=True).first() or number, data
    if pk or request.method == "POST":
        return object_page(request, "maintenance_windows", pk)
    rows = within_sites(Silence.objects.planned(timezone.now()), request.user, "site").order_by(
        "starts_at", "id"
    )
    listing = listing_of(request, rows, COLUMNS, find_in=("reason", "site__name", "tag", "created_by"))
    may_write = section_or_404("maintenance_windows", request).may_write(request.user)
    return render(request, "notices/silences.html", {"listing": listing, "may_write": may_write})


@require_POST
@role_required(Role.OPERATOR, by_site=True)
def silence_delete(request: HttpRequest, pk: int) -> HttpResponse:
    """Deprecated: delete a window without a confirmation."""
    entity_delete(
        entity=get_object_or_404(within_sites(Silence.objects.all(), request.user, "site"), pk=pk),
        actor=request.user,
    )
    return redirect("silences")
