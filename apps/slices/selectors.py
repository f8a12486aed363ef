"""Reads of slices with their measurements, for pages, REST and metrics."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Final

from django.db.models import QuerySet
from django.utils import timezone
from prometheus_client import Metric
from prometheus_client.core import GaugeMetricFamily

from apps.slices.engine.measurement import Reading, latency_ms, loss_ratio
from apps.slices.models import Slice, State
from nfvportal.plugins import overview

STALE_AFTER_S: Final = 30
# The verdict of an active slice, or the state of another -> its badge; worst first.
BADGES: Final[dict[str, tuple[overview.State, str]]] = {
    "failed": ("down", "failed"),
    "missed": ("degraded", "objectives missed"),
    "unknown": ("unknown", "no data"),
    "met": ("up", "objectives met"),
    "exceeded": ("up", "at its rate limit"),
    **{name: ("idle", name) for name in ("deploying", "pending", "scheduled", "expired")},
}


@dataclass(frozen=True, slots=True)
class SliceStatus:
    """A slice with its current reading; ``key`` is that of its badge."""

    slice: Slice
    reading: Reading
    key: str
    state: overview.State
    label: str


def slice_list() -> QuerySet[Slice]:
    """Return slices with their sites and latest measurement."""
    return Slice.objects.select_related("source", "destination", "assurance")


def slice_status(row: Slice) -> SliceStatus:
    """Return a slice's status. A measurement that is old, or from before its last change, counts as none."""
    assurance, is_active = getattr(row, "assurance", None), row.state == State.ACTIVE
    reading = Reading("unknown") if is_active else Reading()
    if assurance and assurance.at_s >= max(
        timezone.now().timestamp() - STALE_AFTER_S, row.state_since.timestamp()
    ):
        reading = Reading(**assurance.reading)
    key = reading.verdict if is_active else row.state
    return SliceStatus(row, reading, key, *BADGES[key])


def slice_statuses(rows: QuerySet[Slice]) -> list[SliceStatus]:
    """Return the status of some of ``slice_list``, worst first."""
    statuses = map(slice_status, rows.defer("plan", "assurance__history", "assurance__counted"))
    return sorted(statuses, key=lambda each: list(BADGES).index(each.key))


def slice_months(row: Slice) -> list[dict[str, Any]]:
    """Return the monthly report, newest first."""
    return [
        {
            "month": f"{each.month:%Y-%m}",
            "met_ratio": each.met_s / (each.met_s + each.missed_s) if each.met_s or each.missed_s else None,
            "met_s": round(each.met_s),
            "missed_s": round(each.missed_s),
            "unknown_s": round(each.unknown_s),
            "wan_latency_ms": latency_ms(legs := list(each.legs.values()), row.latency_percentile),
            "wan_loss_ratio": loss_ratio(legs),
            "volume_bytes": max((leg.get("bytes", 0) for leg in legs), default=0),
        }
        for each in row.months.all()
    ]


def slice_metrics() -> Iterator[Metric]:
    """Yield a gauge for each objective and measurement. Unknown values are left out."""
    statuses = slice_statuses(slice_list())

    def gauge(name: str, text: str, value_of: Any, scale: float = 1) -> Metric:
        family = GaugeMetricFamily(f"nfvportal_slice_{name}", text, labels=["slice"])
        for each in statuses:
            if (value := value_of(each)) is not None:
                family.add_metric([each.slice.name], value * scale)
        return family

    is_met = {"met": 1, "exceeded": 1, "missed": 0}
    yield gauge(
        "objectives_met", "1 if the slice meets its objectives", lambda each: is_met.get(each.reading.verdict)
    )
    yield gauge("guaranteed_bps", "Requested rate to the destination", lambda each: each.slice.guaranteed_bps)
    yield gauge("granted_bps", "Rate that the gateways guarantee now", lambda each: each.reading.granted_bps)
    yield gauge("rate_bps", "Traffic to the destination", lambda each: each.reading.rate_bps)
    yield gauge(
        "latency_seconds", "Round trip at the slice's percentile", lambda each: each.reading.latency_ms, 1e-3
    )
    yield gauge("latency_objective_seconds", "Its objective", lambda each: each.slice.latency_ms, 1e-3)
    yield gauge("loss_ratio", "Round-trip loss", lambda each: each.reading.loss_ratio)
