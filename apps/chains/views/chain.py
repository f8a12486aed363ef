"""The page of one chain."""

from collections.abc import Callable
from typing import Final
from urllib.parse import urlencode

from django.http import HttpRequest, HttpResponse, QueryDict
from django.shortcuts import render

from apps.chains.coverage import coverage_of
from apps.chains.engine.plane.compile import CLASSIFIER
from apps.chains.models import AttachmentPoint, Chain
from apps.chains.selectors import chain_get
from apps.chains.selectors.devices import devices_with_role
from apps.chains.selectors.stacking import stacking_of
from apps.chains.services.baselines import baseline_pair
from apps.chains.specs import CLASSIFIER_ROLE
from apps.chains.views.alerts import alerts_part
from apps.chains.views.comparison import comparison_part
from apps.chains.views.counters import counters_part
from apps.chains.views.definition import DraftPart, latest_part, verified_part
from apps.chains.views.history import history_part
from apps.chains.views.preview import ended_part, preview_part
from apps.chains.views.status import baseline_part, deployment_part, status_part
from apps.chains.views.verdict import verdict_context, verdict_part
from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.inventory.standby import standbys_with

PARTS: Final[dict[str, Callable[[HttpRequest, Chain], HttpResponse]]] = {
    "verdict": verdict_part,
    "status": status_part,
    "baseline": baseline_part,
    "counters": counters_part,
    "alerts": alerts_part,
    "latest": latest_part,
    "deployment": deployment_part,
    "history": history_part,
    "comparison": comparison_part,
    "verified": verified_part,
    "preview": preview_part,
    "ended": ended_part,
}


@role_required(Role.OPERATOR)
def new(request: HttpRequest) -> HttpResponse:
    """Show an empty editor. The editors of all chains post their drafts here."""
    if request.method == "POST" and "part" in request.GET:
        return DraftPart.as_view()(request)
    return render(request, "chains/chain.html", {"chain_name": "", "chain_title": "", **_attachment_points()})


def _attachment_points() -> dict[str, list[str]]:
    names = devices_with_role(CLASSIFIER_ROLE).order_by("name").values_list("name", flat=True)
    return {"attachment_points": list(names)}


@role_required(Role.VIEWER)
def chain(request: HttpRequest, name: str) -> HttpResponse:
    """Show one chain: live state, drawing board, plans."""
    row = chain_get(name)
    if part := PARTS.get(request.GET.get("part", "")):
        # A part's links must lead to the page.
        others = {key: value for key, value in request.GET.items() if key != "part"}
        request.GET = QueryDict(urlencode(others))
        return part(request, row)
    live = row.deployments.filter(is_active=True).first()
    point = live and AttachmentPoint.objects.filter(device=live.device_ids.get(CLASSIFIER)).first()
    shown = {
        "chain_name": row.name,
        "chain_title": row.title or row.name,
        "about": f"chain:{row.pk}",
        "is_live": live is not None,
        "site_id": live
        and Device.objects.filter(pk=live.device_ids.get(CLASSIFIER)).values_list("site", flat=True).first(),
        "active_standby": point
        and standbys_with(CLASSIFIER_ROLE).filter(standby_for=point.device_id, has_taken_over=True).first(),
        "skipped_networks": list(coverage_of(point).skipped) if point else [],
        "has_baseline": baseline_pair(row) is not None,
        **verdict_context(row),
        "managed": getattr(row, "managed", None),
        "stacking": stacking_of(row) if hasattr(row, "managed") or row.definition.get("skips") else None,
        "copy_of": row.definition.get("copy_of", ""),
        **_attachment_points(),
    }
    return render(request, "chains/chain.html", shown)
