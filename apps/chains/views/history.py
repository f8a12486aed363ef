"""The tab History of a chain: its plans and versions."""

from typing import Any, Final

from django.http import HttpRequest, HttpResponse
from django.shortcuts import render
from django.utils.html import format_html

from apps.chains.models import Chain, Plan
from apps.chains.selectors import deployment_shown, plan_list, revision_list
from apps.chains.selectors.words import action_html, change_text, predicted_text, when_and_who
from apps.chains.views.parts import plain_table
from nfvportal.plugins import Cell
from nfvportal.portal.accounts.access import Role, has_role
from nfvportal.portal.web.pages.listing import Column, listing_of
from nfvportal.portal.web.pages.tables import Badge, Button, Table

VERSIONS_SHOWN: Final = 50


def history_part(request: HttpRequest, chain: Chain) -> HttpResponse:
    """List the plans, which can be sorted and filtered, and the latest versions."""
    can_operate = has_role(request.user, Role.OPERATOR)
    deployment = deployment_shown(chain)
    live = deployment.plan if deployment and deployment.is_active else None
    columns = _plan_columns(live, can_operate=can_operate)
    plans = plan_list(chain=chain.name).defer("inputs")
    listing = listing_of(request, plans, columns, find_in=["id", "reason", "created_by", "content__message"])
    shown = {
        "plans": Table("plans", "Plans", columns, listing, "No plans yet.", key=lambda plan: plan.pk),
        "versions": _versions_table(chain, can_operate=can_operate),
    }
    return render(request, "chains/parts/history_now.html", shown)


def _plan_columns(live: Plan | None, *, can_operate: bool) -> list[Column]:
    def status(plan: Plan) -> Badge:
        if not plan.is_feasible:
            return Badge("failed", "no plan")
        return (
            Badge("up", "live")
            if plan == live
            else Badge("info", "proposed" if plan.is_automatic else "planned")
        )

    def apply(plan: Plan) -> str:
        return (
            action_html("apply", plan.pk, "Apply", f"plan {plan.pk}")
            if plan.is_feasible and plan != live
            else ""
        )

    columns = [
        Column(
            "Plan", "plan", "id", cell=lambda plan: Cell(f"plan {plan.pk}", url=f"/chains/plans/{plan.pk}/")
        ),
        Column("Status", cell=status),
        Column("Version", "version", "chain_version", is_number=True),
        Column("Predicted p99", "p99", "content__prediction__p99_us", is_number=True, cell=_p99),
        Column("vs. sequential", is_number=True, cell=_gain),
        Column("Note", cell=lambda plan: plan.reason or plan.content.get("message")),
        Column("Created", cell=lambda plan: when_and_who(plan.created_at, plan.created_by)),
        Column("Compare", cell=_compare_box),
    ]
    return [*columns, Column("Actions", cell=apply)] if can_operate else columns


def _p99(plan: Plan) -> str:
    return predicted_text(plan.content["prediction"]["p99_us"]) if plan.is_feasible else ""


def _gain(plan: Plan) -> str:
    return change_text(*(plan.content.get(name, {}).get("p99_us") for name in ("sequential", "prediction")))


def _compare_box(plan: Plan) -> str:
    box = '<input type="checkbox" data-compare value="{0}" aria-label="Compare plan {0}">'
    return format_html(box, plan.pk) if plan.is_feasible else ""


def _versions_table(chain: Chain, *, can_operate: bool) -> Table:
    url = f"/api/v1/chains/chains/{chain.name}/restore/"
    rows: list[tuple[Any, ...]] = [
        (
            f"version {row.version}",
            " → ".join(nf["name"] for nf in row.definition["nfs"]),
            row.note,
            when_and_who(row.created_at, row.created_by),
            Button("Restore", "POST", url, {"version": row.version}, f"version {row.version}")
            if row.version != chain.version
            else None,
        )
        for row in revision_list(chain)[:VERSIONS_SHOWN]
    ]
    titles = ("Version", "Network functions", "Note", "Saved", *(["Actions"] if can_operate else []))
    return plain_table("revisions", "Versions", titles, rows)
