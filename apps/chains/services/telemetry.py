"""What agents measure: into the newest row per hop and one row per second, onto the live stream."""

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from django.utils import timezone

from apps.chains.engine.plane.return_path import direction_of
from apps.chains.models import (
    OPEN_STATUSES,
    RETURN_OPERATORS,
    Chain,
    Deployment,
    HopLatest,
    LatencySample,
)
from apps.chains.selectors import chain_rate, hop_list, latency_point
from apps.chains.services.alarms import silence_check, slo_check
from apps.chains.services.announcements import LIST_TOPIC, topic_of
from apps.chains.services.calibration import RECENT_KEPT
from apps.chains.services.drops import drops_store
from apps.chains.services.failover import failover_trigger
from apps.chains.services.losses import loss_check
from apps.chains.services.nf_views import views_refresh
from apps.chains.services.telemetry_rows import (
    CLASSIFIER,
    CLASSIFIER_COUNTS,
    SERVER,
    SERVER_COUNTS,
    rows_of,
)
from nfvportal.portal.fleet.southbound.sample_rows import Columns
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.web.live.publish import followed, publish_latest

CLOCK_SLACK: Final = timedelta(hours=1)
# A rate over a longer gap says nothing about a second.
RATE_GAP_MAX_S: Final = 10.0
Rows = list[dict[str, Any]]


def server_samples_ingest(*, device_id: int, columns: Columns) -> int:
    """Take one batch of a server's counters; return how many rows were stored.

    Rows of paths and epochs that are not deployed, with times far from ours or values beyond their limits are left out.
    """
    device_name = Device.objects.filter(pk=device_id).values_list("name", flat=True).first()
    if device_name is None:
        return 0
    there, back = _directions(rows_of(SERVER, columns))
    rows = there + [{**row, "operator": row["operator"] + RETURN_OPERATORS} for row in back]
    stored = 0
    for chain, epoch, is_shown, told in _by_epoch(rows):
        # Of several seconds in one batch the newest counts; their medians all go into ``recent``.
        newest = {row["operator"]: row for row in told}
        known = {
            hop.operator: hop
            for hop in HopLatest.objects.filter(chain=chain, epoch=epoch, operator__in=newest)
        }
        hops = [
            _hop(chain, epoch, device_name, row, known.get(operator), told)
            for operator, row in newest.items()
        ]
        HopLatest.objects.bulk_create(
            hops,
            update_conflicts=True,
            unique_fields=["chain", "epoch", "operator"],
            update_fields=["device_name", "at", "counters", "recent"],
        )
        stored += len(hops)
        drops_store(chain, epoch, told)
        if is_shown:
            silence_check(chain, device_id, hops, known)
            for topic in followed([topic_of(chain.name)]):
                publish_latest(topic, "hops", {"rows": hop_list(chain, epoch)})
    if wanted := _wanted_views(there):
        views_refresh(device_id=device_id, wanted=wanted)
    return stored


def _wanted_views(rows: Rows) -> dict[str, list[str]]:
    """Return the views of each NF instance. During a deployment, its old and its new process both have some."""
    wanted: dict[str, list[str]] = {}
    for row in rows:
        if row["views"] and row["nf"]:
            wanted[row["nf"]] = sorted({*wanted.get(row["nf"], ()), *row["views"]})
    return wanted


def _hop(
    chain: Chain, epoch: int, device_name: str, row: dict[str, Any], known: HopLatest | None, told: Rows
) -> HopLatest:
    column = "service_us_p50" if row["kind"] == "nf" else "latency_us_p50"
    medians = [one[column] for one in told if one["operator"] == row["operator"] and one[column] is not None]
    return HopLatest(
        chain=chain,
        epoch=epoch,
        operator=row["operator"],
        device_name=device_name,
        at=_moment(row["at_s"]),
        counters={
            "answered_at_s": _answered_at_s(row, known.counters if known else {}),
            "received_at_s": _received_at_s(row, known.counters if known else {}),
            "rate_pps": _rate_pps(row, known),
            "kind": row["kind"],
            "nf": row["nf"] or "",
            **{name: row[name] for name in SERVER_COUNTS},
            "latency_us_p50": row["latency_us_p50"],
            "latency_us_p99": row["latency_us_p99"],
            "latency_bins": row["latency_bins"] or [],
            **{name: row[name] for name in ("nf_counters", "nf_error") if row[name]},
        },
        recent=[*(known.recent if known else []), *medians][-RECENT_KEPT:],
    )


def _rate_pps(row: dict[str, Any], known: HopLatest | None) -> float | None:
    """Return the rate since the last report. There is none after a counter reset."""
    if known is None or row["in"] < known.counters.get("in", 0):
        return None
    elapsed_s = row["at_s"] - known.at.timestamp()
    return float((row["in"] - known.counters.get("in", 0)) / elapsed_s) if elapsed_s > 0.01 else None


def _answered_at_s(row: dict[str, Any], before: dict[str, Any]) -> float:
    """Return when packets last came out of an operator or were dropped by it, or none was in it."""
    has_answered = any(row[name] != before.get(name) for name in ("out", "drop"))
    # Behind a function that drops everything, only word of that comes in: nothing to answer.
    is_well = has_answered or not row["queue"]
    return float(row["at_s"] if is_well else before.get("answered_at_s", row["at_s"]))


def _received_at_s(row: dict[str, Any], before: dict[str, Any]) -> float:
    """Return the time of the last sample that counted a new packet for an operator."""
    return float(before.get("received_at_s", row["at_s"]) if row["in"] == before.get("in") else row["at_s"])


def classifier_samples_ingest(*, columns: Columns) -> int:
    """Take one batch of the classifier's seconds; return how many were stored.

    Only the epoch that packets take counts. Late and repeated seconds change nothing.
    """
    rows, back = _directions(rows_of(CLASSIFIER, columns))
    stored = 0
    for chain, epoch, is_shown, told in _by_epoch(rows):
        if not is_shown:
            continue
        previous = stored_last = LatencySample.objects.filter(chain=chain).order_by("-at").first()
        samples = []
        for row in told:
            at = _moment(row["at_s"])
            if previous is not None and (at <= previous.at or epoch < previous.epoch):
                continue
            previous = _sample(chain, epoch, at, row, previous)
            previous.counters |= _replies_beside(row, back)
            samples.append(previous)
        LatencySample.objects.bulk_create(samples, ignore_conflicts=True)
        stored += len(samples)
        if samples:
            publish_latest(topic_of(chain.name), "latency", latency_point(samples[-1]))
            publish_latest(LIST_TOPIC, chain.name, chain_rate(samples[-1]))
            slo_check(chain)
            if stored_last is not None:
                loss_check(chain, stored_last, samples[-1])
                failover_trigger(chain, stored_last, samples[-1])
    return stored


def _sample(
    chain: Chain, epoch: int, at: datetime, row: dict[str, Any], previous: LatencySample | None
) -> LatencySample:
    return LatencySample(
        chain=chain,
        at=at,
        epoch=epoch,
        counters={name: row[name] for name in CLASSIFIER_COUNTS}
        | ({"kernel_problem": row["kernel_problem"]} if row["kernel_problem"] else {}),
        rate_pps=_rate(row["in"], at, previous if previous and previous.epoch == epoch else None),
        latency_us_p50=row["latency_us_p50"],
        latency_us_p95=row["latency_us_p95"],
        latency_us_p99=row["latency_us_p99"],
        bins=row["latency_bins"] or [],
    )


def _replies_beside(row: dict[str, Any], back: Rows) -> dict[str, Any]:
    """Return the counters of a chain's replies in the same second; nothing where they pass by it."""
    same = [one for one in back if (one["path"], one["epoch"]) == (row["path"], row["epoch"])]
    nearest = min(same, key=lambda one: abs(one["at_s"] - row["at_s"]), default=None)
    return {"replies": {name: nearest[name] for name in CLASSIFIER_COUNTS}} if nearest else {}


def _directions(rows: Rows) -> tuple[Rows, Rows]:
    """Return the rows of what chains take, and those of replies, both by the chains' own numbers."""
    found: tuple[Rows, Rows] = ([], [])
    for row in rows:
        path, is_return = direction_of(row["path"])
        found[is_return].append({**row, "path": path})
    return found


def _rate(count: int, at: datetime, previous: LatencySample | None) -> float | None:
    """Return packets per second since the sample before; ``None`` when there is none, or the counter began anew."""
    if previous is None:
        return None
    gap_s = (at - previous.at).total_seconds()
    more = count - int(previous.counters["in"])
    return more / gap_s if 0 < gap_s <= RATE_GAP_MAX_S and more >= 0 else None


def _by_epoch(rows: Rows) -> Iterator[tuple[Chain, int, bool, Rows]]:
    """Yield the rows of each deployed epoch, ascending in time, with whether it is the one that pages show."""
    now = timezone.now().timestamp()
    near = [row for row in rows if abs(row["at_s"] - now) < CLOCK_SLACK.total_seconds()]
    deployed = Deployment.objects.filter(
        chain__path__in={row["path"] for row in near}, status__in=OPEN_STATUSES
    ).select_related("chain")
    shown: dict[int, int] = {}
    for deployment in deployed.order_by("chain__path", "-is_active", "-id"):
        shown.setdefault(deployment.chain_id, deployment.pk)
        key = (deployment.chain.path, deployment.epoch)
        told = [row for row in near if (row["path"], row["epoch"]) == key]
        if told:
            told.sort(key=lambda row: float(row["at_s"]))
            yield deployment.chain, deployment.epoch, shown[deployment.chain_id] == deployment.pk, told


def _moment(at_s: float) -> datetime:
    return datetime.fromtimestamp(at_s, UTC)
