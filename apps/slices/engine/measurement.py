"""Combines the measurements of a slice's WAN legs and chain, and compares them with its objectives."""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from math import prod
from typing import Any, Final

Json = Mapping[str, Any]
# ``probes``, ``lost``, ``bytes``, and a count for each latency bucket under its upper bound in ms.
Counts = Mapping[str, int]
# From this share of its granted rate on, a slice fills its own queue.
FULL_RATIO: Final = 0.95


@dataclass(slots=True)
class Reading:
    """The last seconds of a slice. Rates are towards the destination, unless reverse; ``misses`` is by objective.

    ``drop_ratio`` is what its functions dropped on purpose. That is no loss, unless nothing else is left.
    """

    verdict: str = "inactive"
    links: list[str] = field(default_factory=list)
    latency_ms: float | None = None
    loss_ratio: float | None = None
    rate_bps: int | None = None
    reverse_rate_bps: int | None = None
    granted_bps: int | None = None
    misses: dict[str, str] = field(default_factory=dict)
    drop_ratio: float | None = None


def probe_counts(probes: Json) -> Counter[str]:
    """Return a reservation's probe statistics in a form that can be added and subtracted."""
    buckets = {str(each["le_ms"]): each["count"] for each in probes["histogram"]}
    return Counter(buckets | {"probes": probes["probe_count"], "lost": probes["lost_count"]})


def latency_ms(legs: Sequence[Counts], percentile: int) -> float | None:
    """Return the sum of the legs' percentiles; ``None`` if one has no replies."""
    total_ms = 0.0
    for counts in legs:
        buckets = sorted((float(key), count) for key, count in counts.items() if key[0].isdigit() and count)
        rank = sum(count for _, count in buckets) * percentile / 100
        for bound_ms, count in buckets:
            if (rank := rank - count) <= 0:
                total_ms += bound_ms
                break
        else:
            return None
    return total_ms if legs else None


def loss_ratio(legs: Sequence[Counts], chain_ratio: float = 0.0) -> float | None:
    """Return the loss over all legs; ``None`` if one was not probed."""
    if not legs or not all(counts.get("probes") for counts in legs):
        return None
    return 1 - (1 - chain_ratio) * prod(1 - counts.get("lost", 0) / counts["probes"] for counts in legs)


def reading_of(request: Json, plan: Json, reservations: Mapping[str, Json], chain: Json) -> Reading:
    """Judge a built slice by the rows of ``wan.reservations`` and its row of ``chains.status``, which may be empty."""
    if any(leg["reservation"] not in reservations for leg in plan["legs"]):
        return Reading("missed", misses={"bandwidth": "Its WAN reservation was removed."})
    legs = [reservations[leg["reservation"]] for leg in plan["legs"]]
    forward, reverse = (
        [
            reservations[leg["reservation"]]["up" if leg["is_upstream"] == is_forward else "down"]
            for leg in plan["legs"]
        ]
        for is_forward in (True, False)
    )
    percentile, probes = request["latency_percentile"], [probe_counts(leg["recent"]) for leg in legs]
    wan_ms = latency_ms(probes, percentile)
    reading = Reading(
        links=list(dict.fromkeys(each["link"] for each in forward + reverse if each["link"])),
        latency_ms=None if wan_ms is None else wan_ms + (chain.get(f"latency_p{percentile}_ms") or 0),
        loss_ratio=loss_ratio(probes, chain.get("loss_ratio") or 0),
        rate_bps=forward[-1]["rate_bps"],
        reverse_rate_bps=reverse[0]["rate_bps"],
        granted_bps=min(
            (each["granted_bps"] for each in forward if each["granted_bps"] is not None), default=None
        ),
        misses=_faults(legs, chain),
        drop_ratio=chain.get("drop_ratio"),
    )
    quality = _quality_misses(request, reading)
    is_full = any(
        each["rate_bps"] and each["rate_bps"] >= FULL_RATIO * each["granted_bps"]
        for each in forward + reverse
    )
    if reading.loss_ratio == 1:
        reading.misses["loss"] = "No probe gets through."
    elif reading.drop_ratio == 1:  # the probes do not pass the functions
        reading.loss_ratio = 1
        reading.misses["loss"] = "Its functions drop all its traffic."
    elif not is_full:
        reading.misses |= quality
    if reading.misses:
        reading.verdict = "missed"
    elif wan_ms is None or any(leg["is_stale"] for leg in legs) or (plan["chain"] and not chain):
        reading.verdict = "unknown"
    else:
        reading.verdict = "exceeded" if quality else "met"
    return reading


def _faults(legs: Sequence[Json], chain: Json) -> dict[str, str]:
    faults = {}
    for leg in legs:
        if leg["status"] == "failed":
            faults["bandwidth"] = f"Its reservation is not enforced: {leg['problem']}"
        elif leg["is_degraded"]:
            share = min(
                leg[to]["granted_bps"] / leg[f"{to}_bps"]
                for to in ("up", "down")
                if leg[to]["granted_bps"] is not None
            )
            faults["bandwidth"] = (
                f"The working links of {leg['pair']} give it {100 * share:.0f} % of its guaranteed rate."
            )
    if chain and (chain["fault"] or chain["state"] not in ("live", "deploying")):
        faults["chain"] = f"Chain {chain['chain']}: {chain['fault'] or chain['error'] or chain['state']}"
    return faults


def _quality_misses(request: Json, reading: Reading) -> dict[str, str]:
    misses = {}
    if (limit := request["latency_ms"]) and (value := reading.latency_ms or 0) > limit:
        misses["latency"] = (
            f"Its p{request['latency_percentile']} latency reached {value:.1f} ms, above {limit:g} ms."
        )
    if (limit := request["loss_ratio"]) is not None and (value := round(reading.loss_ratio or 0, 9)) > limit:
        misses["loss"] = f"Its loss reached {100 * value:.3g} %, above {100 * limit:g} %."
    return misses
