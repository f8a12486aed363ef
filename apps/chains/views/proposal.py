"""A planner's result: its predictions first, then the graph, then the proof."""

from collections.abc import Callable
from typing import Any, Final

from apps.chains.selectors.words import (
    bytes_text,
    change_text,
    latency_text,
    packet_rate_text,
    predicted_text,
    target_badge,
)
from apps.chains.views.graphs import Json, graph_html, leaves_of
from apps.chains.views.pairs import reasons_table
from apps.chains.views.parts import plain_table
from nfvportal.portal.web.pages.tables import Table
from nfvportal.portal.web.pages.units import count_text, percent_text

_METRICS: Final[dict[str, tuple[str, Callable[[float | None], str]]]] = {
    "p50_us": ("predicted p50", predicted_text),
    "p99_us": ("predicted p99", predicted_text),
    "mean_us": ("predicted mean", predicted_text),
    "wire_bytes_per_packet": ("bytes on the wire per packet", bytes_text),
    "copied_bytes_per_packet": ("bytes copied per packet", bytes_text),
    "cpu_us_per_packet": ("CPU time per packet", latency_text),
    "servers_crossed": ("servers crossed", count_text),
}
_INFEASIBLE: Final = {
    "split": "Only one instance is possible",
    "capacity": "Insufficient capacity",
    "link": "Insufficient bandwidth",
    "slo": "Latency target not met",
}


def best_of(result: Json) -> Json | None:
    """Return the plan; of an infeasible result, the best plan without the limit that it misses."""
    return result.get("best") if result["kind"] == "infeasible" else result


def proposal_context(result: Json) -> dict[str, Any]:
    """Return what ``chains/parts/proposal.html`` shows."""
    shown: dict[str, Any] = {"result": result}
    if result["kind"] == "infeasible":
        shown["infeasible"] = _INFEASIBLE.get(result["reason"], "No plan")
    plan = best_of(result)
    if plan is None:
        return shown
    prediction, sequential = plan["prediction"], plan["sequential"]
    stages = [
        (stage["label"], predicted_text(stage["mean_us"]), percent_text(stage["utilization"] or None))
        for stage in prediction["stages"]
    ]
    return shown | {
        "plan": plan,
        "latencies": [_latency(plan, name) for name in ("p50", "p99")],
        "target": target_badge(prediction["p99_us"], plan.get("slo_p99_us")),
        "instances": _instances_table(plan) if plan.get("split") else None,
        "graph": graph_html("Hybrid chain", plan["root"], plan["obligations"]),
        "obligations": reasons_table("obligations", "Parallel pairs", plan["obligations"]),
        "gap": "" if plan["gap_ratio"] is None else percent_text(plan["gap_ratio"]),
        "rate": packet_rate_text(plan["rate_pps"]),
        "comparison": plain_table(
            "versus-sequential",
            "Comparison with the sequential chain",
            ("Metric", ">Sequential", ">This plan", ">Change"),
            metric_rows(sequential, prediction),
        ),
        "stages": plain_table("stages", "Latency by stage", ("Stage", ">Mean time", ">Utilisation"), stages),
        "constants": plain_table(
            "constants", "Model constants", ("Name", ">Value"), sorted(plan["constants"].items())
        ),
    }


def metric_rows(before: Json, after: Json) -> list[tuple[str, ...]]:
    """Return each metric of two predictions, with its change."""
    return [
        (title, text(before.get(name)), text(after.get(name)), change_text(before.get(name), after.get(name)))
        for name, (title, text) in _METRICS.items()
    ]


def _latency(plan: Json, name: str) -> dict[str, str]:
    sequential_us, predicted_us = (plan[each][f"{name}_us"] for each in ("sequential", "prediction"))
    change = change_text(sequential_us, predicted_us)
    relation = "same as" if change.startswith("±") else f"{change} vs."
    return {
        "name": name,
        "value": predicted_text(predicted_us),
        "detail": f"{relation} sequential {predicted_text(sequential_us)}".strip(),
    }


def _instances_table(plan: Json) -> Table:
    buckets = plan["split"]["buckets"]
    rows = [
        (
            at + 1,
            ", ".join(dict.fromkeys(nf["server"] for nf in leaves_of(route["root"]))),
            percent_text(buckets.count(at) / len(buckets)) if at in buckets else "draining",
            packet_rate_text(route["rate_pps"]),
            predicted_text(route["p99_us"]),
            target_badge(route["p99_us"], plan.get("slo_p99_us")),
        )
        for at, route in enumerate(plan["split"]["routes"])
    ]
    titles = ("Instance", "Servers", ">Connections", ">Rate", ">Predicted p99", "Target")
    return plain_table("instances", "Instances", titles, rows)
