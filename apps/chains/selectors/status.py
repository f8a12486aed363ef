"""The state and measurements of many chains at once."""

from collections import defaultdict
from collections.abc import Sequence
from datetime import timedelta
from itertools import pairwise
from statistics import fmean, median
from typing import Any

from django.db.models import Exists, OuterRef
from django.utils import timezone

from apps.chains.engine.plane.compile import CLASSIFIER
from apps.chains.models import Chain, Deployment, DeploymentStatus, LatencySample
from apps.chains.selectors.reservations import unsettled_chains
from apps.chains.selectors.stacking import Stacking, live_rules, stackings
from apps.chains.specs import CLASSIFIER_ROLE
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.inventory.models import Device, DeviceStatus
from nfvportal.portal.inventory.standby import active_status

_FAULTS = ("chains.packets_lost", "chains.not_attached")


def chain_statuses(names: Sequence[str] | None, owner: str | None, window: timedelta) -> list[dict[str, Any]]:
    """Return the entries of the query ``chains.status``. Six queries."""
    rows = Chain.objects.select_related("managed").defer("definition")
    rows = rows if names is None else rows.filter(name__in=names)
    rows = rows.filter(managed__owner=owner) if owner else rows
    chains = {
        row.name: row
        for row in rows.annotate(is_unsettled=Exists(unsettled_chains().filter(chain=OuterRef("pk"))))
    }
    name_of = {row.pk: name for name, row in chains.items()}
    shown = Deployment.objects.filter(chain__in=name_of).order_by("chain_id", "-is_active", "-id")
    deployments = {name_of[row.chain_id]: row for row in shown.distinct("chain_id")}
    with_status = Device.objects.select_related("site").annotate(active_status=active_status(CLASSIFIER_ROLE))
    devices = with_status.in_bulk({pk for row in deployments.values() for pk in row.device_ids.values()})
    faults = dict(Alarm.objects.filter(kind__in=_FAULTS, lasts=True).values_list("subject", "words"))
    classifier_ids = {
        row.device_ids[CLASSIFIER] for name, row in deployments.items() if hasattr(chains[name], "managed")
    }
    stacked = stackings(live_rules(devices[pk] for pk in classifier_ids if pk in devices))
    samples = defaultdict(list)
    recent = LatencySample.objects.filter(chain__in=name_of, at__gte=timezone.now() - window)
    for sample in recent.defer("bins").order_by("at"):
        samples[name_of[sample.chain_id]].append(sample)

    def entry(name: str) -> dict[str, Any]:
        chain, deployment = chains.get(name), deployments.get(name)
        state, error = _state(chain, chain.is_unsettled, deployment) if chain else ("absent", "")
        ids = deployment.device_ids if deployment and deployment.is_installed else {}
        used = {role: devices[pk] for role, pk in ids.items() if pk in devices}
        offline = [
            f"The agent of {one.name} is offline."
            for one in used.values()
            if one.active_status == DeviceStatus.OFFLINE
        ]
        classifier = used.pop(CLASSIFIER, None)
        stacking = stacked.get(chain, Stacking()) if chain else Stacking()
        return {
            "chain": name,
            "state": state,
            "error": error,
            "attachment": classifier.name if classifier else "",
            "site": classifier.site.name if classifier else "",
            "servers": sorted(server.name for server in used.values()),
            "fault": faults.get(name, min(offline, default="")) if ids else "",
            "runs_after": list(stacking.runs_after),
            "bypasses": list(stacking.bypasses),
            **_measurements(samples[name]),
        }

    return [entry(name) for name in (chains if names is None else names)]


def _state(chain: Chain, is_unsettled: bool, deployment: Deployment | None) -> tuple[str, str]:
    """Return a chain's state and error."""
    if is_unsettled:
        if chain.managed.plan_id is None:
            return "removing", ""
        return "failed" if chain.managed.error else "deploying", chain.managed.error
    if deployment is not None and deployment.status == DeploymentStatus.FAILED:
        return "failed", deployment.error
    if deployment is None or not deployment.is_installed:
        return "undeployed", ""
    if deployment.status == DeploymentStatus.LIVE:
        return "live" if deployment.is_active else "removing", ""
    return "deploying", ""


def _measurements(samples: Sequence[LatencySample]) -> dict[str, float | None]:
    def growth(counter: str) -> int:
        # Counters restart with each epoch, and with the agent.
        return sum(
            max(0, (after.counters.get(counter) or 0) - (before.counters.get(counter) or 0))
            for before, after in pairwise(samples)
            if before.epoch == after.epoch
        )

    def values(column: str) -> list[float]:
        return [value for sample in samples if (value := getattr(sample, column)) is not None]

    lost, rates = growth("timed_out") + growth("unread"), values("rate_pps")
    total = lost + growth("out") + growth("dropped")
    latencies_us = {name: values(f"latency_us_{name}") for name in ("p50", "p95", "p99")}
    return {
        "rate_pps": fmean(rates) if rates else None,
        **{f"latency_{name}_ms": median(us) / 1000 if us else None for name, us in latencies_us.items()},
        "loss_ratio": lost / total if total else None,
        "drop_ratio": growth("dropped") / total if total else None,
    }
