"""The WAN pages, and the form that adds a site."""

import time
from typing import Final

from django.contrib.auth.models import User
from django.db.models import Count, Exists, OuterRef
from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, redirect, render
from django.utils import timezone
from django.views.decorators.http import require_POST

from apps.wan.forms.sites import BranchForm, BranchTableForm, FirstSiteForm
from apps.wan.models import SitePair, Standby
from apps.wan.selectors import pairs_of, site_addresses
from apps.wan.selectors.bonding import bonding_hints
from apps.wan.selectors.diagnoses import findings_of, gateway_runs
from apps.wan.selectors.faults import proxy_warnings
from apps.wan.selectors.kernel_warnings import pair_warnings
from apps.wan.selectors.pair_lines import STATES, lines_verdict, pair_lines
from apps.wan.selectors.takeover import takeover_of
from apps.wan.services.branch_import import branch_import_start
from apps.wan.services.standbys import standby_add, standby_delete, standby_save
from apps.wan.specs.gateway import link_counts, probe_interval_ms
from apps.wan.specs.hosts import host_files
from nfvportal.common.errors import InvalidInputError
from nfvportal.plugins.registry import registry
from nfvportal.portal.accounts.access import Role, role_required, within_sites
from nfvportal.portal.accounts.drafts import page_form
from nfvportal.portal.demo.services import lab_links
from nfvportal.portal.inventory.enrolment import join_line, portal_url
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.web.pages.listing import Choice, Column, listing_of

# A longer table of branches is imported by a job.
MAX_BRANCHES_AT_ONCE: Final = 20
# As headquarters; the gateways of branches come last.
MAX_GATEWAYS_OFFERED: Final = 200
COLUMNS: Final = (
    Column("Site pair", "name", lambda line: line.pair["name"]),
    Column("State", "state", "rank"),
    Column("Links", "links", lambda line: len(line.pair["links"])),
    Column("Throughput", "throughput", "throughput_bps", is_number=True),
    Column("Details"),
)
CHOICES: Final = (Choice("State", "state", "state", STATES),)


@role_required(Role.VIEWER, by_site=True)
def index(request: HttpRequest) -> HttpResponse:
    """Show all site pairs; the pair itself where there is only one."""
    pairs = list(pairs_of(request.user)[:2])
    return _pair_page(request, pairs[0]) if len(pairs) == 1 else pair_list(request)


@role_required(Role.VIEWER, by_site=True)
def pair_list(request: HttpRequest) -> HttpResponse:
    """Show how many site pairs are in which state, and one page of them, worst first."""
    lines = pair_lines(pairs_of(request.user), time.time())
    state, summary = lines_verdict(lines)
    listing = listing_of(request, lines, COLUMNS, find_in=["text"], choices=CHOICES)
    shown = {"listing": listing, "total": len(lines), "state": state, "summary": summary}
    return render(request, "wan/index.html", shown)


@role_required(Role.VIEWER, by_site=True)
def report(request: HttpRequest) -> HttpResponse:
    """Show how each link did in a month; the hours are kept for 13."""
    this = timezone.now()
    count = 12 * this.year + this.month - 1
    months = [f"{number // 12}-{number % 12 + 1:02}" for number in range(count, count - 13, -1)]
    return render(request, "wan/report.html", {"months": months})


@role_required(Role.ADMIN)
def site_add(request: HttpRequest) -> HttpResponse:
    """Add a site by one form, and show the line that makes a machine its gateway. The first is the headquarters."""
    joined = Device.objects.filter(roles__contains=["wan.gateway"]).exclude(interfaces=None)
    is_branch = Exists(SitePair.objects.filter(gateway_a=OuterRef("pk")))
    ranked = joined.annotate(branch_count=Count("pairs_b")).order_by("-branch_count", is_branch, "name")
    gateways = list(ranked[:MAX_GATEWAYS_OFFERED])
    is_first = not gateways or "headquarters" in request.GET
    kind = FirstSiteForm if is_first else BranchForm
    many = BranchTableForm(request.POST, request.FILES) if "table" in request.POST else BranchTableForm()
    form = page_form(request, lambda data: kind(gateways, None if many.is_bound else data))
    if many.is_valid() and len(many.bodies) > MAX_BRANCHES_AT_ONCE:
        assert isinstance(request.user, User)
        return redirect(f"/jobs/{branch_import_start(bodies=many.bodies, user=request.user).id}/")
    if many.is_valid() and (pairs := many.save(request.user)):
        lines = [(pair.gateway_a, join_line(portal_url(request), code)) for pair, code in pairs]
        return render(request, "wan/sites_added.html", {"lines": lines})
    if request.method == "POST" and form.is_valid() and (added := form.save(request.user)):
        gateway, page, code = added
        shown = {"gateway": gateway, "page": page, "join_line": join_line(portal_url(request), code)}
        return render(request, "wan/site_added.html", shown)
    return render(
        request,
        "wan/site_add.html",
        {"form": form, "many": many, "is_first": is_first},
    )


@role_required(Role.VIEWER, by_site=True)
def pair(request: HttpRequest, name: str) -> HttpResponse:
    """Show one site pair."""
    return _pair_page(request, get_object_or_404(pairs_of(request.user), name=name))


@role_required(Role.VIEWER, by_site=True)
def troubleshoot(request: HttpRequest, name: str) -> HttpResponse:
    """Show the latest troubleshooting checks on the gateways of a site pair."""
    row = get_object_or_404(pairs_of(request.user), name=name)
    shown = {"pair": row, "about": f"site_pair:{row.pk}", "runs": gateway_runs(row, request.user)}
    return render(request, "wan/troubleshoot.html", shown)


@role_required(Role.VIEWER, by_site=True)
def host_settings_page(request: HttpRequest, name: str) -> HttpResponse:
    """Show the files that let a host use all links without our agent."""
    device = get_object_or_404(within_sites(Device.objects.all(), request.user, "site"), name=name)
    try:
        files, problem = host_files(device), ""
    except InvalidInputError as error:
        files, problem = [], str(error)
    return render(request, "wan/host_settings.html", {"device": device, "files": files, "problem": problem})


@role_required(Role.VIEWER, by_site=True)
def gateways(request: HttpRequest, name: str) -> HttpResponse:
    """Show which of a site's two gateways is at work, or how to get a second one."""
    standby = _standby(request, name)
    return _gateways_page(request, standby, standby.addresses or site_addresses(standby.gateway))


@role_required(Role.ADMIN)
@require_POST
def gateways_change(request: HttpRequest, name: str) -> HttpResponse:
    """Do what a button of that page says."""
    standby, does = _standby(request, name), request.POST.get("does")
    standby.addresses = request.POST.get("addresses", "").split()
    try:
        if does == "add":
            device, code = standby_add(standby=standby, actor=request.user)
            line, page = join_line(portal_url(request), code), device.get_absolute_url()
            shown = {"gateway": device, "page": page, "join_line": line, "is_second": True}
            return render(request, "wan/site_added.html", shown)
        if does != "delete":
            standby.device = None if does == "remove" else standby.device
            standby_save(standby=standby, actor=request.user)
        elif standby.pk:
            standby_delete(standby=standby, actor=request.user)
    except InvalidInputError as error:
        return _gateways_page(request, _standby(request, name), standby.addresses, str(error))
    return redirect("wan-gateways", name)


def _standby(request: HttpRequest, name: str) -> Standby:
    devices = within_sites(Device.objects.filter(roles__contains=["wan.gateway"]), request.user, "site")
    device = get_object_or_404(devices, name=name)
    return getattr(device, "standby", None) or getattr(device, "stands_by", None) or Standby(gateway=device)


def _gateways_page(
    request: HttpRequest, standby: Standby, addresses: list[str], error: str = ""
) -> HttpResponse:
    shown = {
        "standby": standby,
        "takeover": takeover_of(standby),
        "addresses": "\n".join(addresses),
        "error": error,
    }
    return render(request, "wan/gateways.html", shown)


def _pair_page(request: HttpRequest, pair: SitePair) -> HttpResponse:
    links = set(pair.links.values_list("link__name", flat=True))
    counts = link_counts({pair.gateway_a_id, pair.gateway_b_id})
    interval_ms = probe_interval_ms(pair.probe_interval_ms, max(counts.values(), default=0))
    shown = {
        "pair": pair,
        "about": f"site_pair:{pair.pk}",
        "has_lab": not links.isdisjoint(lab_links()),
        "interval_ms": interval_ms,
        "detection_ms": interval_ms * pair.probe_multiplier,
        "bonding_hints": bonding_hints(pair),
        "proxy_warnings": proxy_warnings(pair, findings_of([pair])),
        "lacks": {
            need.removeprefix("wan."): texts
            for need, texts in pair_warnings(pair, registry().apps["wan"].kernel_needs).items()
        },
    }
    return render(request, "wan/pair.html", shown)
