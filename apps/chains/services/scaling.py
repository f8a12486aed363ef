"""Recommends a number of instances from a chain's measured load, and plans the live version with it."""

import math
from dataclasses import replace
from datetime import timedelta
from typing import Final

from django.utils import timezone

from apps.chains.engine.plane.operators import ROUTES_MAX
from apps.chains.engine.planning.latency import utilization_of
from apps.chains.engine.planning.routes import split_by
from apps.chains.mapping import definition_of, planned_chain, planned_routes
from apps.chains.models import Chain, Deployment, Plan
from apps.chains.selectors.draining import busy_route_count, draining_count
from apps.chains.services.calibration import active_deployment, chain_as_measured, measured_of
from apps.chains.services.deployments import CHANGING
from apps.chains.services.drift import IDLE_RATIO
from apps.chains.services.holds import hold_reasons
from apps.chains.services.plans import plan_anew
from nfvportal.portal.events.models import Event
from nfvportal.portal.events.services import event_publish
from nfvportal.portal.jobs.services import job_start

EVENT: Final = "chains.scaling_recommended"
DRAINED: Final = "instances have drained"
# Load per instance. The target lies well inside the band, so that one step does not cause the opposite one.
LOW_LOAD, TARGET_LOAD, HIGH_LOAD = 0.3, 0.6, 0.8
SCALE_IN_AFTER: Final = timedelta(minutes=5)
REPEAT_AFTER: Final = timedelta(minutes=5)
STALE_AFTER: Final = timedelta(minutes=1)


def recommended_instances(total_load: float, current: int, minimum: int) -> int:
    """Return how many instances an NF needs; a ``total_load`` of 1 keeps one instance fully busy.

    >>> [recommended_instances(load, current=2, minimum=1) for load in (0.1, 0.7, 1.5, 1.9, 50)]
    [1, 2, 2, 4, 8]
    """
    if LOW_LOAD <= total_load / current <= HIGH_LOAD:
        return current
    return min(ROUTES_MAX, max(min(minimum, current), math.ceil(total_load / TARGET_LOAD)))


def load_check(chain: Chain) -> None:
    """Publish a recommendation if the busiest NF of a live chain needs more or fewer instances."""
    live, now = active_deployment(chain.name), timezone.now()
    if live is None or not chain.latencies.filter(epoch=live.epoch, at__gt=now - STALE_AFTER).exists():
        return
    measured = measured_of(live)
    running = chain_as_measured(live, measured)
    if measured.rate_pps is None or not split_by(running):
        return
    busiest = max(running.nfs, key=lambda nf: nf.service.mean_us)
    total_load, current = utilization_of(measured.rate_pps, busiest.service.mean_us), running.instances
    wanted = recommended_instances(total_load, current, definition_of(chain)["instances"])
    live_at = live.live_at or now
    if wanted == current or (wanted < current and now - live_at < SCALE_IN_AFTER):
        return
    recent = Event.objects.filter(type=EVENT, subject=chain.name, at__gt=max(live_at, now - REPEAT_AFTER))
    if recent.filter(data__instances=wanted).exists() or _is_blocked(chain):
        return
    data = {
        "chain": chain.name,
        "nf": busiest.name,
        "load_percent": round(100 * total_load / current, 1),
        "direction": "out" if wanted > current else "in",
        "current_instances": current,
        "instances": wanted,
    }
    event_publish(type=EVENT, at_s=now.timestamp(), severity="info", subject=chain.name, data=data)


def drain_check(chain: Chain) -> None:
    """Remove the draining instances of a live chain that have become idle."""
    live = active_deployment(chain.name)
    if live is None or not draining_count(live.plan) or _is_blocked(chain):
        return
    is_retried = chain.plans.filter(reason=DRAINED, created_at__gt=timezone.now() - REPEAT_AFTER).exists()
    if not is_retried and busy_route_count(live) < len(planned_routes(live.plan)):
        plan = plan_anew(row=live, planned=planned_chain(live.plan), known=(), reason=DRAINED)
        if plan is not None and plan.is_feasible:
            job_start(
                kind="chains.apply",
                params={"plan": plan.pk, "reason": DRAINED, "chain": chain.name},
                user=None,
            )


def _is_blocked(chain: Chain) -> bool:
    return bool(hold_reasons()) or chain.deployments.filter(status__in=CHANGING).exists()


def scaled_plan(live: Deployment, instances: int) -> Plan:
    """Plan the deployed version for the measured load. Edits that were saved but not applied stay out of it."""
    planned, measured = planned_chain(live.plan), measured_of(live)
    rate_pps = measured.rate_pps or 0.0
    if rate_pps < IDLE_RATIO * planned.rate_pps:
        rate_pps = planned.rate_pps * min(1.0, instances / planned.instances)
    scaled = replace(chain_as_measured(live, measured), instances=instances, rate_pps=rate_pps)
    plan = plan_anew(
        row=live, planned=scaled, known=(), reason=f"instances: {planned.instances} to {instances}"
    )
    assert plan is not None
    return plan
