"""The status line of a chain's page, and its notices about versions and plans."""

from dataclasses import replace
from typing import Any

from django.http import HttpRequest, HttpResponse
from django.shortcuts import render

from apps.chains.models import DRIFT, Chain, Plan
from apps.chains.selectors import plan_list
from apps.chains.selectors.live import ChainNow, chain_now
from apps.chains.selectors.verdicts import verdict_of
from apps.chains.selectors.words import packet_rate_text


def verdict_part(request: HttpRequest, chain: Chain) -> HttpResponse:
    """Show the status line."""
    return render(request, "chains/parts/chain_verdict.html", verdict_context(chain))


def verdict_context(chain: Chain) -> dict[str, Any]:
    """Return the status line, a user's plan that is not applied yet, and one that the portal proposes."""
    now, plans = chain_now(chain), plan_list(chain=chain.name).defer("inputs")
    newest = plans.first()
    requested = plans.exclude(reason__startswith=DRIFT).first() if newest and newest.is_automatic else newest
    is_proposed = newest and newest.is_automatic and newest.is_feasible and newest != now.live_plan
    return {
        "verdict": replace(verdict_of(now, is_planned=newest is not None), total=_rate(now)),
        "live_version": now.live_plan and now.live_plan.chain_version,
        "is_rolled_back": _is_rolled_back(now),
        "latest_version": chain.version,
        "planned": requested if requested and _is_waiting(requested, now) else None,
        "proposed": newest if is_proposed else None,
    }


def _is_rolled_back(now: ChainNow) -> bool:
    previous = now.deployment.previous if now.deployment and now.live_plan else None
    return previous is not None and now.live_plan is not None and previous.plan_id > now.live_plan.pk


def _is_waiting(plan: Plan, now: ChainNow) -> bool:
    """A plan that was rolled back is not offered again."""
    status = now.deployment.status if now.deployment else ""
    has_failed = status == "failed" and now.deployment is not None and now.deployment.plan_id == plan.pk
    is_new = plan != now.live_plan and not has_failed and status not in ("pending", "applying")
    return is_new and not (now.live_plan and plan.deployments.filter(status="superseded").exists())


def _rate(now: ChainNow) -> str:
    planned = now.live_plan.content if now.live_plan else now.chain.definition
    text = f"planned for {packet_rate_text(planned['rate_pps'])}"
    rate_pps = now.fresh.rate_pps if now.fresh and now.live_plan else None
    return text if rate_pps is None else f"{packet_rate_text(rate_pps)}, {text}"
