"""The page with a gateway's diagnostic tools."""

from functools import partial
from typing import Any

from django.http import Http404, HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, redirect, render
from django.views.decorators.http import require_http_methods

from apps.wan.formats.tools import MAX_CAPTURE_S
from apps.wan.forms.suggested import BandwidthForm
from apps.wan.forms.uplinks import end_at
from apps.wan.models import WanLink
from apps.wan.models.history import ToolRun, ToolState
from apps.wan.selectors.pair_lines import rate_text
from apps.wan.selectors.tools import TOOLS, outcome_of, runs_of
from apps.wan.services.tools import tool_start
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.access import Role, has_role, role_required, within_sites
from nfvportal.portal.config.changes.pages import change_page
from nfvportal.portal.interfaces.contract import StateConflictError
from nfvportal.portal.inventory.models import Device, Link

RUNS_SHOWN = 10
BADGES = {ToolState.RUNNING: "running", ToolState.DONE: "up", ToolState.FAILED: "failed"}


@require_http_methods(["GET", "POST"])
@role_required(Role.VIEWER, by_site=True)
def tools(request: HttpRequest, name: str) -> HttpResponse:
    """Offer the tools that the user may run, and show the latest runs. A POST starts one."""
    gateways = within_sites(
        Device.objects.filter(roles__contains=["wan.gateway"], stands_by=None), request.user, "site"
    )
    gateway, error = get_object_or_404(gateways, name=name), ""
    if request.method == "POST":
        try:
            tool_start(gateway=gateway, **_posted(request), request=request)
            return redirect("wan-tools", name)
        except (InvalidInputError, StateConflictError) as problem:
            error = str(problem)
    own = WanLink.objects.filter(pair__gateway_a=gateway).select_related("link__a", "link__b")
    tunnels = Link.objects.filter(wan__pair__gateway_b=gateway, tunnel_port__isnull=False)
    uplinks = {end_at(row.link, gateway.pk).name for row in own if row.link.tunnel_port}
    uplinks.update(tunnels.filter(b__device=gateway).order_by().values_list("b__name", flat=True).distinct())
    shown = {
        "gateway": gateway,
        "error": error,
        "posted": request.POST,
        "uplinks": sorted(uplinks),
        "links": [row.link for row in own],
        "has_metered": any(row.link.monthly_gb for row in own),
        "interfaces": sorted(
            {
                *gateway.interfaces.values_list("name", flat=True),
                *(each.device for each in gateway.lan_networks.all()),
            }
        ),
        "is_admin": has_role(request.user, Role.ADMIN, by_site=True),
        "max_capture_s": MAX_CAPTURE_S,
        "runs": [_shown(run) for run in runs_of(request.user).filter(gateway=gateway)[:RUNS_SHOWN]],
    }
    return render(request, "wan/tools.html", shown, status=400 if error else 200)


@role_required(Role.ADMIN)
def bandwidth(request: HttpRequest, pk: int) -> HttpResponse:
    """Preview and save the result of a speed test as its link's bandwidth."""
    run = get_object_or_404(runs_of(request.user), pk=pk, tool="speed", state=ToolState.DONE)
    link, result = get_object_or_404(Link, name=run.arguments["link"]), run.result or {}
    form = partial(
        BandwidthForm, link=link, download_bps=result["download_bps"], upload_bps=result["upload_bps"]
    )
    return change_page(request, form, f"/wan/gateways/{run.gateway.name}/tools/")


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
