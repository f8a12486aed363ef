"""The page of one plan."""

from typing import Any, Final

from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, render
from django.utils.html import format_html

from apps.chains.models import Plan
from apps.chains.selectors import plan_data, plan_list
from apps.chains.selectors.verdicts import Verdict
from apps.chains.selectors.words import predicted_text
from apps.chains.views.comparison import comparison_context
from apps.chains.views.graphs import Json, graph_html
from apps.chains.views.pairs import pairs_context
from apps.chains.views.parts import plain_table, requested_id
from apps.chains.views.proposal import best_of, proposal_context
from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.web.pages.tables import Badge, Table, cell_html, time_html
from nfvportal.portal.web.pages.units import rate_text

OTHERS_SHOWN: Final = 200


@role_required(Role.VIEWER)
def plan(request: HttpRequest, plan_id: int) -> HttpResponse:
    """Show one plan with its proof, and compare it with the plan ``?against=``."""
    row = get_object_or_404(plan_list(), pk=plan_id)
    result = plan_data(row)
    best = best_of(result)
    others = plan_list(chain=row.chain.name).filter(is_feasible=True).exclude(pk=row.pk)
    choices = others.values_list("pk", "chain_version", "content__prediction__p99_us")[:OTHERS_SHOWN]
    shown: dict[str, Any] = {
        "plan": result,
        "verdict": _verdict(row),
        "proposal": proposal_context(result),
        "pairs": pairs_context(result["pairs"]),
        "sequential": best and graph_html("Sequential chain", best["sequential_root"]),
        "candidates": _candidates_table(best or {"candidates": []}),
        "others": [(pk, version, predicted_text(p99_us)) for pk, version, p99_us in choices],
    }
    if row.is_feasible and request.GET.get("against"):
        other = get_object_or_404(others, pk=requested_id(request, "against"))
        shown |= {"against": other.pk, "diff": comparison_context(other, row)}
    return render(request, "chains/plan.html", shown)


def _verdict(row: Plan) -> Verdict:
    badge = Badge("info", "plan") if row.is_feasible else Badge("failed", "no plan")
    if row.chain.deployments.filter(plan=row, is_active=True).exists():
        badge = Badge("up", "live")
    created = cell_html([time_html(row.created_at), f"by {row.created_by}" if row.created_by else ""])
    note = f": {row.reason}" if row.reason else ""
    return Verdict(
        "unknown", badge, format_html("Chain version {}{}, created {}.", row.chain_version, note, created)
    )


def _candidates_table(plan: Json) -> Table:
    rows = [
        (
            each["name"],
            "✓ yes" if each["name"] in plan["servers"] else "no",
            f"{each['cores']:g}",
            rate_text(each["link_bps"]),
        )
        for each in plan["candidates"]
    ]
    titles = ("Server", "Used", ">Cores", ">Bandwidth")
    return plain_table("candidates", "Candidate servers", titles, rows, "No server was available.")
