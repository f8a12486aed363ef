"""The page of one chain."""

from django.http import HttpRequest, HttpResponse
from django.shortcuts import render

from apps.chains.coverage import coverage_of
from apps.chains.engine.plane.compile import CLASSIFIER
from apps.chains.models import AttachmentPoint
from apps.chains.rule_specs import has_rule_parameters
from apps.chains.selectors import chain_get, steering_list
from apps.chains.selectors.devices import devices_with_role
from apps.chains.selectors.stacking import stacking_of
from apps.chains.services.analysis import types_of
from apps.chains.services.baselines import baseline_pair
from apps.chains.specs import CLASSIFIER_ROLE
from apps.chains.views.preview import ended_part, preview_part
from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.inventory.standby import standbys_with

PARTS = {"preview": preview_part, "ended": ended_part}


@role_required(Role.OPERATOR)
def new(request: HttpRequest) -> HttpResponse:
    """Show an empty drawing board."""
    return render(request, "chains/chain.html", {"chain_name": "", "chain_title": "", **_attachment_points()})


def _attachment_points() -> dict[str, list[str]]:
    names = devices_with_role(CLASSIFIER_ROLE).order_by("name").values_list("name", flat=True)
    return {"attachment_points": list(names)}


@role_required(Role.VIEWER)
def chain(request: HttpRequest, name: str) -> HttpResponse:
    """Show one chain: live state, drawing board, plans."""
    row = chain_get(name)
    if part := PARTS.get(request.GET.get("part", "")):
        return part(request, row)
    rule_types = {one.slug for one in types_of(row.definition) if has_rule_parameters(one)}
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
        "rule_nfs": [nf["name"] for nf in row.definition["nfs"] if nf["type"] in rule_types],
        "steering": steering_list(),
        "baseline": baseline_pair(row),
        "managed": getattr(row, "managed", None),
        "stacking": stacking_of(row) if hasattr(row, "managed") else None,
        "copy_of": row.definition.get("copy_of", ""),
        **_attachment_points(),
    }
    return render(request, "chains/chain.html", shown)
