"""The page of NetBox sources. A preview continues on the page of its configuration run."""

from django.contrib.auth.models import User
from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, redirect, render
from django.views.decorators.http import require_POST

from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.config.changes.pages import object_page
from nfvportal.portal.config.models import RunAction
from nfvportal.portal.config.netbox.imports import import_start
from nfvportal.portal.config.netbox.models import Source


@role_required(Role.ADMIN)
def sources(request: HttpRequest, pk: int | None = None) -> HttpResponse:
    """List the sources; add one, or edit one."""
    if pk or request.method == "POST":
        return object_page(request, "netbox_sources", pk)
    rows = Source.objects.select_related("job").defer("token")
    return render(request, "netbox/sources.html", {"sources": rows})


@require_POST
@role_required(Role.ADMIN)
def preview(request: HttpRequest, pk: int) -> HttpResponse:
    """Start a preview, which can then be applied."""
    assert isinstance(request.user, User)
    source = get_object_or_404(Source, pk=pk)
    return redirect(import_start(source=source, action=RunAction.DIFF, user=request.user, keeps_files=True))
