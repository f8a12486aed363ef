"""The checks and diagnostic tools of a site's gateways, on its tab Tools."""

from collections.abc import Iterator
from functools import partial
from typing import Any

from django.http import Http404, HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404
from django.urls import reverse
from django.views.decorators.http import require_http_methods

from apps.wan.diagnostics.portal.forms import BandwidthForm
from apps.wan.diagnostics.portal.selectors import gateway_run, gateway_runs
from apps.wan.diagnostics.portal.tool_selectors import TOOLS, outcome_of, runs_of
from apps.wan.diagnostics.portal.tool_services import tool_start
from apps.wan.formats.tools import MAX_CAPTURE_S
from apps.wan.history.portal.models import ToolRun, ToolState
from apps.wan.pairs.portal.mapping import end_at
from apps.wan.pairs.portal.models import WanLink
from apps.wan.pairs.portal.pair_choice import CONTROLS_SCRIPT, MAX_SUGGESTIONS, pair_in_focus
from apps.wan.pairs.portal.pair_lines import rate_text
from apps.wan.shared.portal.gateway_panels import gateway_focus, gateways_at, numbered_gateways
from nfvportal.common.errors import InvalidInputError
from nfvportal.plugins import SiteBlock
from nfvportal.portal.accounts.access import Role, has_role, role_required, within_sites
from nfvportal.portal.config.changes.pages import change_page
from nfvportal.portal.interfaces.contract import StateConflictError
from nfvportal.portal.inventory.models import Device, Link, Site
from nfvportal.portal.overview.site_page import site_response, tab_redirect
from nfvportal.portal.overview.site_tabs import tab_url

RUNS_SHOWN = 10
BADGES = {ToolState.RUNNING: "running", ToolState.DONE: "up", ToolState.FAILED: "failed"}


def checks(request: HttpRequest, site: Site) -> Iterator[SiteBlock]:
    """Yield the latest troubleshooting checks of the pair in focus or else of the gateway, and their form."""
    if pair := pair_in_focus(request, site):
        runs, url = gateway_runs(pair, request.user), reverse("wan-troubleshoot-api", args=[pair.pk])
    elif gateway := next(iter(gateways_at(request, site)), None):
        runs, url = [gateway_run(gateway)], reverse("wan-gateway-checks", args=[gateway.name])
    else:
        return
    yield SiteBlock("wan/site/checks.html", {"pair": pair, "runs": runs, "url": url}, [CONTROLS_SCRIPT])


def gateway_tools(request: HttpRequest, site: Site) -> Iterator[SiteBlock]:
    """Yield the tools that the user may run on each gateway, and their latest runs."""
    for context in numbered_gateways(request, site):
        context |= _offered(request, context["gateway"])
        yield SiteBlock("wan/site/tools.html", context, [CONTROLS_SCRIPT])


@require_http_methods(["GET", "POST"])
@role_required(Role.VIEWER, by_site=True)
def tools(request: HttpRequest, name: str) -> HttpResponse:
    """Start a tool with a POST, and lead to the runs."""
    gateways = Device.objects.filter(roles__contains=["wan.gateway"], stands_by=None)
    gateway = get_object_or_404(within_sites(gateways, request.user, "site"), name=name)
    if request.method == "POST":
        try:
            tool_start(gateway=gateway, **_posted(request), request=request)
        except (InvalidInputError, StateConflictError) as problem:
            extra = {"posted_to": gateway, "posted": request.POST, "error": str(problem)}
            return site_response(request, gateway.site, "tools", extra=extra, status=400)
    focus = gateway_focus(gateway)
    return tab_redirect(request, gateway.site_id, "tools", "gateway-tools", focus=focus)


def _offered(request: HttpRequest, gateway: Device) -> dict[str, Any]:
    own = WanLink.objects.filter(pair__gateway_a=gateway).select_related("link__a", "link__b")
    tunnels = Link.objects.filter(wan__pair__gateway_b=gateway, tunnel_port__isnull=False)
    uplinks = {end_at(row.link, gateway.pk).name for row in own if row.link.tunnel_port}
    uplinks.update(tunnels.filter(b__device=gateway).order_by().values_list("b__name", flat=True).distinct())
    uplinks.update(gateway.uplinks.values_list("interface__name", flat=True))
    interfaces = set(gateway.interfaces.values_list("name", flat=True)[:MAX_SUGGESTIONS])
    interfaces.update(each.device for each in gateway.lan_networks.all())
    return {
        "manual_page": "wan/troubleshoot.md",
        "uplinks": sorted(uplinks),
        "links": [row.link for row in own],
        "has_metered": any(row.link.monthly_gb for row in own),
        "interfaces": sorted(interfaces),
        "is_admin": has_role(request.user, Role.ADMIN, by_site=True),
        "max_capture_s": MAX_CAPTURE_S,
        "runs": [_shown(run) for run in runs_of(request.user).filter(gateway=gateway)[:RUNS_SHOWN]],
    }


@role_required(Role.ADMIN)
def bandwidth(request: HttpRequest, pk: int) -> HttpResponse:
    """Preview and save the result of a speed test as its link's bandwidth."""
    run = get_object_or_404(runs_of(request.user), pk=pk, tool="speed", state=ToolState.DONE)
    link, result = get_object_or_404(Link, name=run.arguments["link"]), run.result or {}
    form = partial(
        BandwidthForm, link=link, download_bps=result["download_bps"], upload_bps=result["upload_bps"]
    )
    return change_page(request, form, tab_url(run.gateway.site_id, "tools", "gateway-tools"))


def _posted(request: HttpRequest) -> dict[str, Any]:
    """Return tool and arguments. Check boxes are present or not, and empty fields take their defaults."""
    if (tool := request.POST.get("tool", "")) not in TOOLS:
        raise Http404
    texts = {
        name: text
        for name in (*TOOLS[tool].arguments, "is_confirmed")
        if (text := request.POST.get(name, "").strip())
    }
    return {"tool": tool, "arguments": {name: _value(name, text) for name, text in texts.items()}}


def _value(name: str, text: str) -> object:
    if name.startswith(("is_", "has_")):
        return True
    return int(text) if name in ("duration_s", "port") and text.isdecimal() and len(text) < 9 else text


def _shown(run: ToolRun) -> dict[str, Any]:
    (state, error), result = outcome_of(run), run.result or {}
    names = ("target", "link", "interface", "host")
    through = run.arguments.get("uplink") and f"through {run.arguments['uplink']}"
    subject = ", ".join(filter(None, (*map(run.arguments.get, names), through)))
    rates = [rate_text(result.get(name)) for name in ("download_bps", "upload_bps")]
    return {
        "run": run,
        "title": TOOLS[run.tool].title,
        "subject": subject,
        "state": state,
        "badge": BADGES[ToolState(state)],
        "error": error,
        "result": result,
        "rates": rates,
    }
