"""The status of a chain, which every page takes from here."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final, cast

from django.template.defaultfilters import pluralize
from django.utils.html import format_html
from django.utils.text import capfirst

from apps.chains.models import Chain, Deployment, DeploymentStatus, LatencySample, Plan
from apps.chains.selectors.live import ChainNow, chains_now
from apps.chains.selectors.words import STATUS_BADGES, latency_text, target_text
from nfvportal.plugins.overview import Cell, State
from nfvportal.portal.alarms.kinds import KINDS
from nfvportal.portal.web.pages.tables import Badge, time_html

# On a quiet network, a second may hold nothing but a few denied packets.
_DROPS_MIN: Final = 10
_NOT_LIVE: Final = {
    "draft": "Not planned yet.",
    "planned": "Planned, but not deployed.",
    "removed": "Not deployed.",
    "failed": "The last deployment failed.",
    "pending": "Deployment queued.",
    "applying": "Deployment in progress.",
    "live": "Undeploying.",
}


@dataclass(frozen=True, slots=True)
class Verdict:
    """The line that a page starts with; ``chains/parts/verdict.html`` shows it."""

    state: str
    badge: Badge
    text: str
    total: str = ""


def chain_verdicts(chains: Sequence[Chain]) -> list[Verdict]:
    """Return the status of each chain of ``chain_list``."""
    return verdicts_of(chains_now(chains))


def verdicts_of(states: Sequence[ChainNow]) -> list[Verdict]:
    """Return the statuses of chains whose states have been read."""
    plans = Plan.objects.filter(chain__in=[now.chain for now in states if now.deployment is None])
    planned = set(plans.order_by().values_list("chain_id", flat=True).distinct())
    return [verdict_of(now, is_planned=bool(now.deployment) or now.chain.pk in planned) for now in states]


def status_cell(status: Verdict) -> Cell:
    """Return a status for the tables of a site."""
    return Cell(status.badge.text or status.badge.state, state=cast(State, status.state))


def verdict_of(now: ChainNow, *, is_planned: bool) -> Verdict:
    """Return the status of one chain."""
    deployment, sample = now.deployment, now.fresh
    # A deployment is active from the order to switch, and live once the classifier has confirmed it.
    if deployment is None or not deployment.is_active or deployment.status == DeploymentStatus.APPLYING:
        return _not_live(deployment, is_planned=is_planned)
    if now.alarms and (kind := KINDS[now.alarms[0].kind]).severity == "critical":
        return Verdict("down", Badge("failed", kind.title.lower()), now.alarms[0].words)
    plan = deployment.plan
    servers = ", ".join(plan.content["servers"])
    live = f"version {plan.chain_version}, plan {plan.pk}, deployment {deployment.epoch}"
    where = f"{live}, on {servers}{_draining(plan)}"
    if sample is None:
        last = format_html("last measured at {}", time_html(now.samples[0].at)) if now.samples else ""
        text = format_html("{}; {}.", capfirst(where), last or "nothing measured yet")
        return Verdict("unknown", Badge("stale", "live, no data"), text)
    verdict = _flow_fault(now.flow) or _measured(now, sample, deployment)
    return replace(verdict, text=f"{verdict.text}; {where}.")


def _not_live(deployment: Deployment | None, *, is_planned: bool) -> Verdict:
    status = "planned" if is_planned else "draft"
    if deployment and deployment.status in _NOT_LIVE:
        status = deployment.status
    badge = Badge("running", "removing") if status == "live" else STATUS_BADGES[status]
    text = f"{_NOT_LIVE[status]} {deployment.error if deployment else ''}".strip()
    return Verdict("down" if status == "failed" else "unknown", badge, text)


def _draining(plan: Plan) -> str:
    """Name the instances that a plan keeps only for their open connections."""
    split = plan.content.get("split") or {"routes": []}
    numbers = [str(route + 1) for route in range(len(split["routes"])) if route not in split["buckets"]]
    if not numbers:
        return ""
    subject = f"instances {', '.join(numbers)} drain" if numbers[1:] else f"instance {numbers[0]} drains"
    return f"; {subject} until open connections end"


def _flow_fault(flow: dict[str, int]) -> Verdict | None:
    if not flow:
        return None
    if flow["out"] <= 0 and flow["dropped"] >= _DROPS_MIN:
        text = f"Network functions dropped all {flow['dropped']:,} packets in the last second"
        return Verdict("degraded", Badge("degraded", "dropping all packets"), text)
    if flow["out"] <= 0 < flow["in"] - flow["dropped"]:
        late = f"; {flow['timed_out']:,} timed out" if flow["timed_out"] > 0 else ""
        text = f"{flow['in']:,} packets entered in the last second and none left{late}"
        return Verdict("down", Badge("failed", "no output"), text)
    if flow["lost"] > 0:
        text = f"{flow['lost']:,} frames were lost at the attachment point in the last second"
        return Verdict("degraded", Badge("degraded", "packet loss"), f"{text} (MTU exceeded or overload)")
    return None


def _measured(now: ChainNow, sample: LatencySample, deployment: Deployment) -> Verdict:
    p99_us, target_ms = sample.latency_us_p99, now.chain.definition["slo_p99_ms"]
    text = "No traffic" if p99_us is None else f"p99 {latency_text(p99_us)}"
    if target_ms is not None:
        text += f", target {target_text(target_ms)}"
        if p99_us is not None and p99_us > target_ms * 1000:
            return Verdict("down", Badge("failed", "above target"), text)
    if count := len(now.alarms):
        return Verdict("degraded", Badge("degraded", f"live, {count} alarm{pluralize(count)}"), text)
    return Verdict("up", STATUS_BADGES.get(deployment.status, STATUS_BADGES["live"]), text)
