"""The page of one plan."""

from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, render

from apps.chains.selectors import plan_data, plan_list
from nfvportal.portal.accounts.access import Role, role_required


@role_required(Role.VIEWER)
def plan(request: HttpRequest, plan_id: int) -> HttpResponse:
    """Show one plan with its proof."""
    row = get_object_or_404(plan_list(), pk=plan_id)
    return render(request, "chains/plan.html", {"plan": plan_data(row)})
