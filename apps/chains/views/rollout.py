"""The page of a chain's copies."""

from operator import itemgetter

from django.contrib.auth.models import User
from django.http import HttpRequest, HttpResponse
from django.shortcuts import redirect, render

from apps.chains.forms import RolloutForm
from apps.chains.selectors import chain_get, chain_list, chain_rows
from apps.chains.services.rollouts import rollout_begin
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.web.pages.listing import Column, listing_of

COPY_COLUMNS = (
    Column("Copy", "name", itemgetter("name")),
    Column("Attachment point", "attachment", itemgetter("attachment")),
    Column("Status", "status", itemgetter("status")),
    Column("Alarms", "alarms", itemgetter("alarm_count"), is_number=True),
    Column("Network functions"),
)


@role_required(Role.OPERATOR)
def rollout(request: HttpRequest, name: str) -> HttpResponse:
    """List the copies of a chain, with the form that rolls it out."""
    row, form = chain_get(name), RolloutForm(request.POST if request.method == "POST" else None)
    if form.is_valid():
        assert isinstance(request.user, User)
        try:
            job = rollout_begin(chain=row, user=request.user, **form.cleaned_data)
        except InvalidInputError as error:
            form.add_error("devices", error.limit if error.field == "devices" else str(error))
        else:
            return redirect(f"/jobs/{job.pk}/")
    copies = list(chain_list().filter(definition__copy_of=row.name))
    rows = [
        {**state, "attachment": copy.definition["attachment"]}
        for copy, state in zip(copies, chain_rows(copies), strict=True)
    ]
    listing = listing_of(request, rows, COPY_COLUMNS, find_in=[itemgetter("name"), itemgetter("status")])
    return render(request, "chains/rollout.html", {"chain": row, "form": form, "listing": listing})
