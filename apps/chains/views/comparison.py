"""The difference between two plans of a chain."""

from typing import Any

from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, render

from apps.chains.models import Chain, Plan
from apps.chains.selectors import plan_list
from apps.chains.views.graphs import graph_html, leaves_of
from apps.chains.views.pairs import KINDS
from apps.chains.views.parts import plain_table, requested_id
from apps.chains.views.proposal import metric_rows


def comparison_part(request: HttpRequest, chain: Chain) -> HttpResponse:
    """Compare the plans ``?before=`` and ``?after=``."""
    plans = plan_list(chain=chain.name).filter(is_feasible=True)
    before, after = (get_object_or_404(plans, pk=requested_id(request, name)) for name in ("before", "after"))
    return render(request, "chains/parts/comparison.html", {"diff": comparison_context(before, after)})


def comparison_context(before: Plan, after: Plan) -> dict[str, Any]:
    """Return both graphs with their differences marked, and a table of these and of the predictions."""
    old, new = _facts(before), _facts(after)
    differing = [names for names in old | new if old.get(names) != new.get(names)]
    rows: list[tuple[str, ...]] = []
    for names in differing:
        absent = "sequential" if len(names) > 1 else "not in the chain"
        rows.append((" ∥ ".join(names), old.get(names, absent), new.get(names, absent), ""))
    rows += metric_rows(before.content["prediction"], after.content["prediction"])
    changed = {name for names in differing for name in names}
    titles = ("Item", f">Plan {before.pk}", f">Plan {after.pk}", ">Change")
    return {
        "graphs": [
            (
                plan.pk,
                graph_html(
                    f"Plan {plan.pk}", plan.content["root"], plan.content["obligations"], changed=changed
                ),
            )
            for plan in (before, after)
        ],
        "is_same": not differing,
        "table": plain_table("plan-diff", "Differences between the plans", titles, rows),
    }


def _facts(plan: Plan) -> dict[tuple[str, ...], str]:
    """Return where each NF runs, and how each parallel pair does."""
    facts: dict[tuple[str, ...], str] = {
        (nf["name"],): f"on {nf['server']}" for nf in leaves_of(plan.content["root"])
    }
    for pair in plan.content["obligations"]:
        copy = "" if pair["kind"] == "ok" else f" ({KINDS[pair['kind']].word})"
        facts[pair["first_name"], pair["second_name"]] = f"parallel{copy}"
    return facts
