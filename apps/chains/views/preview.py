"""The preview that a user confirms before a plan is applied."""

from typing import Any, Final

from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, render

from apps.chains.models import Chain, Plan
from apps.chains.selectors import deployment_shown, overlaps_of, plan_data, plan_list
from apps.chains.selectors.ended_connections import ended_by
from apps.chains.selectors.preview import plan_changes
from apps.chains.services.deployments import ChainBusyError, change_check, plan_check, rollback_plan
from apps.chains.views.parts import requested_id
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.config.changes.diffs import Diff

CONNECTIONS_SHOWN: Final = 10


def preview_part(request: HttpRequest, chain: Chain) -> HttpResponse:
    """Show what applying ``?plan=`` would change, or why it cannot be applied. ``previous`` is a rollback."""
    try:
        plan = (
            rollback_plan(chain) if request.GET.get("plan") == "previous" else _requested_plan(request, chain)
        )
    except InvalidInputError as error:
        return render(request, "chains/parts/preview.html", {"chain": chain, "obstacle": str(error)})
    deployment = deployment_shown(chain)
    live = deployment.plan if deployment and deployment.is_active else None
    data = plan_data(plan)
    lines = plan_changes(live, plan)
    title = f"Compared with the live version {live.chain_version}" if live else "Not deployed yet"
    shown = {
        "chain": chain,
        "plan": data,
        "is_rollback": live is not None and plan.pk < live.pk,
        "diffs": [Diff(title, lines)] if lines else [],
        "obstacle": _obstacle(plan),
        "overlaps": overlaps_of(plan),
    }
    return render(request, "chains/parts/preview.html", shown)


def ended_part(request: HttpRequest, chain: Chain) -> HttpResponse:
    """List the open connections that ``?plan=`` would end. This waits for the attachment point's agent."""
    ended: dict[str, Any]
    try:
        ended = ended_by(_requested_plan(request, chain))
    except InvalidInputError as error:
        ended = {"connections": [], "unknown": str(error)}
    shown = {
        "total": sum(row["count"] for row in ended["connections"]),
        "connections": ended["connections"][:CONNECTIONS_SHOWN],
        "unknown": ended["unknown"],
    }
    return render(request, "chains/parts/ended.html", shown)


def _requested_plan(request: HttpRequest, chain: Chain) -> Plan:
    return get_object_or_404(plan_list(chain=chain.name), pk=requested_id(request, "plan"))


def _obstacle(plan: Plan) -> str:
    if not plan.is_feasible:
        return str(plan.content["message"])
    try:
        plan_check(plan)
        change_check(plan.chain)
    except InvalidInputError as error:
        return (
            f"The plan {error.limit}"
            if error.field == "plan" and error.limit.startswith("needs")
            else str(error)
        )
    except ChainBusyError as error:
        return str(error)
    return ""
