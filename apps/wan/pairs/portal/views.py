"""The list of site pairs, and the form that adds a site."""

import time
from typing import Any, Final

from django.contrib.auth.models import User
from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, redirect, render

from apps.wan.bonding.portal.host_specs import host_files
from apps.wan.gateway.portal.site_forms import BranchForm, BranchTableForm, OfficeSiteForm
from apps.wan.pairs.portal.branch_import import branch_import_start
from apps.wan.pairs.portal.lines import headquarters_offered
from apps.wan.pairs.portal.models import SitePair
from apps.wan.pairs.portal.pair_index import entries_verdict, pair_entries
from apps.wan.pairs.portal.pair_lines import STATES, pair_lines
from apps.wan.pairs.portal.selectors import pairs_of
from apps.wan.shared.portal.host_addresses import pair_url
from apps.wan.uplinks.portal.views import sites_table
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.access import Role, role_required, within_sites
from nfvportal.portal.accounts.drafts import page_form
from nfvportal.portal.inventory.enrolment import join_line, portal_url
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.web.pages.listing import Choice, Column, listing_of

# A longer table of branches is imported by a job.
MAX_BRANCHES_AT_ONCE: Final = 20
COLUMNS: Final = (
    Column("Site pair", "name", "name"),
    Column("State", "state", "rank"),
    Column("Links", "links", "link_count"),
    Column("Throughput", "throughput", "throughput_bps", is_number=True),
    Column("Details"),
)
CHOICES: Final = (Choice("State", "state", "state", STATES),)


@role_required(Role.VIEWER, by_site=True)
def pair_list(request: HttpRequest) -> HttpResponse:
    """Show the uplinks of single sites and headquarters, and one page of site pairs, worst first."""
    now_s = time.time()
    entries = pair_entries(pairs_of(request.user), now_s)
    state, summary = entries_verdict(entries)
    listing = listing_of(request, entries, COLUMNS, find_in=["text"], choices=CHOICES)
    pairs = SitePair.objects.filter(name__in=[entry.name for entry in listing.page])
    lines = {line.pair["name"]: line for line in pair_lines(pairs, now_s)}
    ends = pairs.values_list("name", "gateway_a__site", "gateway_b__site")
    urls = {name: pair_url(request.user, name, (branch, hub)) for name, branch, hub in ends}
    rows = [(lines[each.name], urls.get(each.name, "")) for each in listing.page if each.name in lines]
    shown = {"listing": listing, "rows": rows, "total": len(entries), "state": state, "summary": summary}
    return render(request, "wan/index.html", {**shown, "uplinks": sites_table(request.user)})


@role_required(Role.ADMIN)
def site_add(request: HttpRequest) -> HttpResponse:
    """Add a site by one form, and show the line that makes a machine its gateway."""
    gateways = headquarters_offered()
    is_first = not gateways or "standalone" in request.GET
    kind = OfficeSiteForm if is_first else BranchForm
    is_table = "table" in request.POST or bool(request.POST.get("kept"))
    many = BranchTableForm(request.POST, request.FILES) if is_table else BranchTableForm()
    form = page_form(request, lambda data: kind(gateways, None if many.is_bound else data))
    preview: dict[str, Any] = {}
    if "_refresh" in request.POST:
        form.errors.clear()
    elif many.is_valid() and many.cleaned_data["dry_run"]:
        preview = many.preview(request.user)
    elif many.is_valid() and len(many.bodies) > MAX_BRANCHES_AT_ONCE:
        assert isinstance(request.user, User)
        return redirect(
            "job", branch_import_start(bodies=many.bodies, user=request.user, lines=many.lines).id
        )
    elif many.is_valid() and (pairs := many.save(request.user)):
        lines = [(pair.gateway_a, join_line(portal_url(request), code)) for pair, code in pairs]
        return render(request, "wan/sites_added.html", {"lines": lines})
    elif request.method == "POST" and form.is_valid() and (added := form.save(request.user)):
        gateway, page, code = added
        shown: dict[str, Any] = {
            "gateway": gateway,
            "page": page,
            "join_line": join_line(portal_url(request), code),
        }
        shown["needs_setup"] = is_first and not gateway.uplinks.exists()
        return render(request, "wan/site_added.html", shown)
    return render(
        request,
        "wan/site_add.html",
        {"form": form, "many": many, "is_first": is_first, "table_preview": preview},
    )


@role_required(Role.VIEWER, by_site=True)
def host_settings_page(request: HttpRequest, name: str) -> HttpResponse:
    """Show the files that let a host use all links without our agent."""
    device = get_object_or_404(within_sites(Device.objects.all(), request.user, "site"), name=name)
    try:
        files, problem = host_files(device), ""
    except InvalidInputError as error:
        files, problem = [], str(error)
    return render(request, "wan/host_settings.html", {"device": device, "files": files, "problem": problem})
