"""What one chain does now."""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import timedelta
from statistics import median
from typing import Any, Final

from django.contrib.postgres.expressions import ArraySubquery
from django.db.models import OuterRef
from django.utils import timezone

from apps.chains.models import Chain, Deployment, LatencySample, Plan
from apps.chains.selectors import FRESH, deployment_shown
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.selectors import open_alarms
from nfvportal.portal.jobs.models import Job, JobState

TRACE_SHOWN_FOR: Final = timedelta(minutes=10)
_FLOW_COUNTERS: Final = ("in", "out", "dropped", "lost", "timed_out")


@dataclass(frozen=True, slots=True)
class ChainNow:
    """A chain with its two newest samples, the newest first, and its open alarms, the worst first."""

    chain: Chain
    deployment: Deployment | None
    samples: list[LatencySample]
    alarms: list[Alarm]

    @property
    def live_plan(self) -> Plan | None:
        """The plan that packets take."""
        return self.deployment.plan if self.deployment and self.deployment.is_active else None

    @property
    def fresh(self) -> LatencySample | None:
        """The newest sample, unless it is stale."""
        return next((each for each in self.samples if timezone.now() - each.at <= FRESH), None)

    @property
    def flow(self) -> dict[str, int]:
        """How the counters grew between the two samples; empty unless both are of one deployment."""
        if len(self.samples) < 2 or self.samples[0].epoch != self.samples[1].epoch:
            return {}
        newest, before = (each.counters for each in self.samples)
        return {name: (newest.get(name) or 0) - (before.get(name) or 0) for name in _FLOW_COUNTERS}


def chain_now(chain: Chain) -> ChainNow:
    """Return the state of a chain of ``chain_list``."""
    return chains_now([chain])[0]


def chains_now(chains: Sequence[Chain]) -> list[ChainNow]:
    """Return the states of chains of ``chain_list``, in three queries."""
    newest = LatencySample.objects.filter(chain=OuterRef("pk")).order_by("-at").values("pk")[:2]
    rows = Chain.objects.filter(pk__in=[chain.pk for chain in chains])
    pks = [pk for found in rows.values_list(ArraySubquery(newest), flat=True) for pk in found]
    samples, alarms = defaultdict(list), defaultdict(list)
    for sample in LatencySample.objects.filter(pk__in=pks).order_by("-at"):
        samples[sample.chain_id].append(sample)
    for alarm in open_alarms().filter(key__startswith="chain:"):
        alarms[alarm.key.partition("/")[0]].append(alarm)
    return [
        ChainNow(chain, deployment_shown(chain), samples[chain.pk], alarms[f"chain:{chain.pk}"])
        for chain in chains
    ]


def recent_trace(chain: Chain, deployment: Deployment) -> dict[str, Any] | None:
    """Return the newest packet trace of a deployment, for some minutes."""
    since = max(deployment.live_at or deployment.created_at, timezone.now() - TRACE_SHOWN_FOR)
    jobs = Job.objects.filter(kind="chains.trace", state=JobState.SUCCEEDED, params__chain=chain.name)
    return jobs.filter(created_at__gte=since).values_list("result", flat=True).first()


def median_latency_us(name: str, percentile: str, window: timedelta) -> float | None:
    """Return the median of a chain's recent ``p50`` or ``p99``."""
    samples = LatencySample.objects.filter(chain__name=name, at__gte=timezone.now() - window)
    values = [each for each in samples.values_list(f"latency_us_{percentile}", flat=True) if each is not None]
    return median(values) if values else None
