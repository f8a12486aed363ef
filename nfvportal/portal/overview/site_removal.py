"""The page that previews and confirms the removal of a site."""

from typing import Any

from django import forms
from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, render

from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.interfaces.contract import StateConflictError
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.inventory.services import UNINSTALL_COMMAND
from nfvportal.portal.inventory.site_removal import site_removal_plan, site_remove
from nfvportal.portal.web.rest.entity_tags import entity_tag


class RemovalForm(forms.Form):
    """The confirmation."""

    confirmation = forms.CharField(label="Type the site's name to confirm", max_length=64)


@role_required(Role.ADMIN)
def remove(request: HttpRequest, pk: int) -> HttpResponse:
    """Show what removing a site would do, and remove it once that is confirmed."""

    def check(summary: dict[str, Any]) -> None:
        if entity_tag(summary) != request.POST.get("tag"):
            raise StateConflictError("the site has changed since you opened this page. Review it again.")

    site = get_object_or_404(Site, pk=pk)
    form = RemovalForm(request.POST if request.method == "POST" else None)
    context: dict[str, Any] = {"site": site, "form": form, "uninstall_command": UNINSTALL_COMMAND}
    if form.is_valid() and form.cleaned_data["confirmation"] != site.name:
        form.add_error("confirmation", f"Type {site.name} to remove the site.")
    if form.is_valid():
        try:
            done = site_remove(site=site, actor=request.user, check=check)
        except (StateConflictError, InvalidInputError) as error:
            context["error"] = f"Nothing was removed: {error}"
        else:
            return render(request, "overview/site_removed.html", {**context, "removal": done.summary()})
    summary = site_removal_plan(site).summary()
    return render(
        request, "overview/site_remove.html", {**context, "removal": summary, "tag": entity_tag(summary)}
    )
