"""The page on which operators plan silences and maintenance windows."""

from django.db.models import QuerySet
from django.db.models.functions import Now
from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, redirect, render
from django.views.decorators.http import require_POST

from nfvportal.accounts.access import Role, role_required, within_sites
from nfvportal.notices.forms import SilenceForm
from nfvportal.notices.models import Silence
from nfvportal.notices.services import entity_delete, silence_save
from nfvportal.pages.listing import Column, listing_of

COLUMNS = (
    Column("Reason", "reason", "reason"),
    Column("Site", "site", "site__name"),
    Column("Start", "start", "starts_at"),
    Column("End", "end", "ends_at"),
    Column("Alarms"),
    Column("Created by", "user", "created_by"),
    Column("Actions"),
)


def _planned(request: HttpRequest) -> QuerySet[Silence]:
    """Return the silences that are not over and that the user may change, the next one first."""
    rows = Silence.objects.filter(ends_at__gt=Now()).select_related("site").order_by("starts_at", "id")
    return within_sites(rows, request.user, "site")


@role_required(Role.OPERATOR, by_site=True)
def silences(request: HttpRequest, pk: int | None = None) -> HttpResponse:
    """List what is planned; plan one more, or change one."""
    silence = None if pk is None else get_object_or_404(_planned(request), pk=pk)
    form = SilenceForm(request.POST or None, instance=silence, user=request.user)
    if form.is_valid():
        silence_save(silence=form.instance, actor=request.user)
        return redirect("silences")
    listing = listing_of(request, _planned(request), COLUMNS, find_in=("reason", "site__name", "created_by"))
    return render(request, "notices/silences.html", {"listing": listing, "form": form})


@require_POST
@role_required(Role.OPERATOR, by_site=True)
def silence_delete(request: HttpRequest, pk: int) -> HttpResponse:
    """Call a silence off."""
    entity_delete(entity=get_object_or_404(_planned(request), pk=pk), actor=request.user)
    return redirect("silences")
