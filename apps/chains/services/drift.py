"""Drift: when reality leaves the plan for good, propose another one, or apply it where the chain says so."""

import time
from typing import Any, Final

from apps.chains.mapping import definition_of, planned_chain
from apps.chains.models import DRIFT, Chain, Plan
from apps.chains.services.calibration import Measured, active_deployment, chain_as_measured, measured_of
from apps.chains.services.deployments import CHANGING
from apps.chains.services.holds import hold_reasons
from apps.chains.services.plans import plan_anew
from nfvportal.portal.events.services import event_publish
from nfvportal.portal.jobs.services import job_start

# Within the band around the newest plan nothing happens: a proposal is made for its new figures, so it does not repeat.
RATE_BAND: Final = (0.7, 1.4)
SERVICE_BAND: Final = (0.6, 1.7)
# Below this share of the planned rate a chain is idle: there is nothing to gain, and no queue to measure.
IDLE_RATIO: Final = 0.02


def drift_words(measured: Measured, rate_pps: float, services_us: list[tuple[str, float]]) -> str:
    """Return what left its band, in words; empty when nothing did.

    >>> drift_words(Measured(250.0, (9.0,), {}, {}, None, None), 100.0, [("fw", 10.0)])
    'rate is 250 packets/s, planned 100'
    """
    words = []
    if measured.rate_pps is None or measured.rate_pps < IDLE_RATIO * rate_pps:
        return ""
    if not _within(measured.rate_pps / rate_pps, RATE_BAND):
        words.append(f"rate is {measured.rate_pps:.0f} packets/s, planned {rate_pps:.0f}")
    for (name, planned_us), mean_us in zip(services_us, measured.services_us, strict=True):
        if mean_us is not None and not _within(mean_us / planned_us, SERVICE_BAND):
            words.append(f"{name} takes {mean_us:.1f} us, planned {planned_us:.1f} us")
    return "; ".join(words)


def drift_check(chain: Chain) -> Plan | None:
    """Compare one chain with its newest plan; return the plan that was proposed, if any.

    The medians of ``RECENT_KEPT`` seconds are compared, so a burst is no drift. Of a plan whose graph is known only the
    figures are kept that it was made from: with these nothing has to change.
    """
    replan = definition_of(chain)["replan"]
    row = active_deployment(chain.name)
    if row is None or chain.deployments.filter(status__in=CHANGING).exists():
        return None
    if replan == "off" or (replan == "apply" and hold_reasons()):
        return None
    measured = measured_of(row)
    plans = Plan.objects.filter(chain=chain, chain_version=row.plan.chain_version)
    newest = plans.order_by("-id").first() or row.plan
    words = _words(measured, newest, chain.judged)
    if not words:
        return None
    planned = chain_as_measured(row, measured)
    plan = plan_anew(row=row, planned=planned, known=(row.plan, newest), reason=f"{DRIFT}{words}")
    if plan is None:
        services_us = [nf.service.mean_us for nf in planned.nfs]
        judged = {"plan": newest.pk, "rate_pps": planned.rate_pps, "services_us": services_us}
        Chain.objects.filter(pk=chain.pk).update(judged=judged)
    if plan is None or not plan.is_feasible:
        return plan
    if replan == "apply":
        params = {"plan": plan.pk, "reason": plan.reason, "chain": chain.name}
        job_start(kind="chains.apply", params=params, user=None)
    else:
        event_publish(
            type="chains.plan_proposed", at_s=time.time(), severity="info", subject=chain.name,
            data={"plan": plan.pk, "reason": plan.reason},
        )  # fmt: skip
    return plan


def _words(measured: Measured, plan: Plan, judged: dict[str, Any]) -> str:
    """Return what left the band around a plan's figures, or around those for which the plan was judged good since."""
    chain = planned_chain(plan)
    if len(chain.nfs) != len(measured.services_us):
        return ""
    rate_pps, services_us = chain.rate_pps, [nf.service.mean_us for nf in chain.nfs]
    if judged.get("plan") == plan.pk:
        rate_pps, services_us = judged["rate_pps"], judged["services_us"]
    return drift_words(measured, rate_pps, list(zip([nf.name for nf in chain.nfs], services_us, strict=True)))


def _within(ratio: float, band: tuple[float, float]) -> bool:
    return band[0] <= ratio <= band[1]
