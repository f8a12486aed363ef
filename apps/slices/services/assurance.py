"""Measures all slices, keeps their monthly totals and alarms, and re-plans those that miss an objective."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import asdict
from typing import Any, Final

from django.db import transaction
from django.db.models import Model
from django.utils import timezone

from apps.slices.engine.measurement import Reading, probe_counts, reading_of
from apps.slices.formats.request import Json
from apps.slices.models import Assurance, Slice, SliceMonth, State
from apps.slices.selectors import STALE_AFTER_S, slice_list
from apps.slices.services.admission import path_names
from apps.slices.services.enforcement import OWNER
from apps.slices.services.lifecycle import slice_replan, slices_lock
from apps.slices.services.network import RejectedError, legs_of, query
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.alarms.services import alarm_clear, alarm_report
from nfvportal.portal.interfaces.contract import NotProvidedError, StateConflictError

HISTORY_POINTS: Final = 60
REPLAN_AFTER_S, REPLAN_EVERY_S, REPLANS_PER_RUN = 30, 300, 5


def slices_assure() -> None:
    """Take one measurement of every slice. Only alarms and re-plans cost queries per slice."""
    if not Slice.objects.exists():
        return
    now_s = timezone.now().timestamp()
    # Read before taking the lock, for which admission waits.
    reservations = _rows("wan.reservations", "reservations", "name")
    chains = _rows("chains.status", "chains", "chain", owner=OWNER)
    due = [
        each
        for each in _record(reservations, chains or {}, now_s)
        if now_s - (each.missed_since_s or now_s) >= REPLAN_AFTER_S
        and now_s - each.replanned_at_s >= REPLAN_EVERY_S
        and each.reading["drop_ratio"] != 1  # its functions would do the same on any path
    ]
    for each in sorted(due, key=lambda each: -each.slice.priority)[:REPLANS_PER_RUN]:
        Assurance.objects.filter(pk=each.pk).update(replanned_at_s=now_s, replan_result=_replan(each))


def _rows(name: str, output: str, key: str, **arguments: Any) -> dict[str, Json] | None:
    """Return a query's rows by key; ``None`` if its app is disabled."""
    try:
        return {row[key]: row for row in query(name, **arguments)[output] if row.get("status") != "removing"}
    except NotProvidedError:
        return None


@transaction.atomic
def _record(reservations: dict[str, Json] | None, chains: dict[str, Json], now_s: float) -> list[Assurance]:
    if not slices_lock(wait=False):
        return []
    first_day = timezone.now().date().replace(day=1)
    stored = {each.slice_id: each for each in SliceMonth.objects.filter(month=first_day)}
    assurances, months = [], []
    for row in slice_list():
        assurance = getattr(row, "assurance", None) or Assurance(slice=row)
        if max(assurance.at_s, row.state_since.timestamp()) > now_s:
            continue  # it has changed since the measurements were read
        reading = _reading(row, reservations, chains)
        if reading.verdict != "inactive":
            months.append(stored.get(row.pk) or SliceMonth(slice=row, month=first_day))
            _count_time(months[-1], assurance, reading, now_s)
            _count_traffic(months[-1], assurance, reservations or {})
        if reading.verdict != "unknown":  # missing data is no recovery
            _set_alarm(assurance, reading)
        is_missed = reading.verdict == "missed" and row.state == State.ACTIVE
        assurance.missed_since_s = (assurance.missed_since_s or now_s) if is_missed else None
        point = [round(now_s), reading.rate_bps, reading.latency_ms, reading.loss_ratio]
        assurance.history = [*assurance.history, point][-HISTORY_POINTS:]
        assurance.at_s, assurance.reading = now_s, asdict(reading)
        assurances.append(assurance)
    _upsert(assurances, ["slice"], ["at_s", "reading", "history", "counted", "alarm_kind", "missed_since_s"])
    _upsert(months, ["slice", "month"], ["met_s", "missed_s", "unknown_s", "legs"])
    return assurances


def _upsert(rows: Sequence[Model], key: list[str], fields: list[str]) -> None:
    if rows:
        type(rows[0])._default_manager.bulk_create(
            rows, update_conflicts=True, unique_fields=key, update_fields=fields
        )


def _reading(row: Slice, reservations: dict[str, Json] | None, chains: dict[str, Json]) -> Reading:
    if row.state == State.FAILED:
        return Reading("missed", misses={"deployment": f"It could not be built: {row.problem}"})
    if not row.is_built or row.plan is None:
        return Reading()
    if reservations is None or row.state == State.DEPLOYING:
        return Reading("unknown")
    chain = chains.get(row.plan["chain"]["chain"], {}) if row.plan["chain"] else {}
    return reading_of(row.request, row.plan, reservations, chain)


def _count_time(month: SliceMonth, assurance: Assurance, reading: Reading, now_s: float) -> None:
    if assurance.reading.get("verdict", "inactive") == "inactive":
        return
    elapsed_s = now_s - assurance.at_s
    if reading.verdict == "unknown" or elapsed_s > STALE_AFTER_S:
        month.unknown_s += elapsed_s
    elif reading.verdict == "missed":
        month.missed_s += elapsed_s
    else:
        month.met_s += elapsed_s


def _count_traffic(month: SliceMonth, assurance: Assurance, reservations: dict[str, Json]) -> None:
    for name in reservations.keys() & {leg["reservation"] for leg in legs_of(assurance.slice)}:
        leg = reservations[name]
        total = probe_counts(leg["total"]) + Counter(
            bytes=leg["up"]["total_bytes"] + leg["down"]["total_bytes"]
        )
        # Each opening of a window creates the reservation again, with counters from zero.
        created_at_s, counted = assurance.counted.get(name, (0, {}))
        increase = total - Counter(counted) if created_at_s == leg["created_at_s"] else total
        month.legs[name] = Counter(month.legs.get(name, {})) + increase
        assurance.counted[name] = (leg["created_at_s"], total)


def _set_alarm(assurance: Assurance, reading: Reading) -> None:
    row, key = assurance.slice, f"slice:{assurance.pk}"
    kinds = {"deployment": "slices.not_deployed", "bandwidth": "slices.degraded"}
    kind = next((kinds.get(name, "slices.objective_missed") for name in reading.misses), "")
    if assurance.alarm_kind not in ("", kind):
        alarm_clear(kind=assurance.alarm_kind, key=key)
    if kind:
        message = f"Slice {row.name}, priority {row.priority}. {' '.join(reading.misses.values())}"
        alarm_report(
            kind=kind,
            key=key,
            subject=row.name,
            words=message,
            data={"name": row.name, "sites": [row.source_id, row.destination_id]},
            site_id=row.source_id,
        )
    assurance.alarm_kind = kind


def _replan(assurance: Assurance) -> str:
    """Repeat admission. If the links' own measurements hide the fault, try to leave each link in turn."""
    row, misses = assurance.slice, assurance.reading["misses"]
    suspects = path_names(row.plan)[-1:] if "chain" in misses else assurance.reading["links"]
    reasons = []
    for avoid in ([], *([name] for name in suspects)):
        try:
            if slice_replan(row, reason=" ".join(misses.values()), avoid=avoid):
                return "The slice was rebuilt on a path that fits."
        except (StateConflictError, InvalidInputError) as error:
            reasons.append(error.rejection["reason"] if isinstance(error, RejectedError) else str(error))
    return f"No other path fits: {reasons[0]}." if reasons else "No other path fits."
