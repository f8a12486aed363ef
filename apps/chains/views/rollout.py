"""The page of a chain's copies."""

from hashlib import sha256
from operator import itemgetter
from typing import Any

from django.contrib.auth.models import User
from django.http import HttpRequest, HttpResponse
from django.shortcuts import redirect, render

from apps.chains.forms import RolloutForm
from apps.chains.selectors import chain_get, chain_list, chain_rows
from apps.chains.selectors.verdicts import chain_verdicts
from apps.chains.services.rollouts import rollout_begin, rollout_changes
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.config.changes.diffs import MAX_SHOWN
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
    shown: dict[str, Any] = {"chain": row, "form": form}
    if form.is_valid():
        assert isinstance(request.user, User)
        try:
            diffs = rollout_changes(row, form.cleaned_data["devices"])
            digest = sha256(repr((row.version, diffs)).encode()).hexdigest()
            if request.POST.get("_confirmed") == digest:
                return redirect("job", rollout_begin(chain=row, user=request.user, **form.cleaned_data).pk)
        except InvalidInputError as error:
            form.add_error("devices", error.limit if error.field == "devices" else str(error))
        else:
            shown |= {
                "digest": digest,
                "is_outdated": "_confirmed" in request.POST,
                "diffs": diffs[:MAX_SHOWN],
                "more_count": len(diffs[MAX_SHOWN:]),
            }
    copies = list(chain_list().filter(definition__copy_of=row.name))
    rows = [
        {**state, "attachment": copy.definition["attachment"], "badge": status.badge}
        for copy, state, status in zip(copies, chain_rows(copies), chain_verdicts(copies), strict=True)
    ]
    listing = listing_of(request, rows, COPY_COLUMNS, find_in=[itemgetter("name"), itemgetter("status")])
    return render(request, "chains/rollout.html", shown | {"listing": listing})
