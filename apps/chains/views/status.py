"""The tabs Status and Deployment of a chain."""

from datetime import timedelta
from typing import Any, Final

from django.http import HttpRequest, HttpResponse
from django.shortcuts import render

from apps.chains.models import Chain, Plan
from apps.chains.selectors import deployment_shown, steering_list
from apps.chains.selectors.live import ChainNow, chain_now, median_latency_us, recent_trace
from apps.chains.selectors.words import (
    STATUS_BADGES,
    change_text,
    latency_text,
    nf_name,
    predicted_text,
    target_badge,
)
from apps.chains.services.baselines import baseline_pair
from apps.chains.views.graphs import Json, graph_html
from apps.chains.views.parts import plain_table
from nfvportal.plugins import Cell
from nfvportal.portal.web.pages.tables import Badge, Table, time_html
from nfvportal.portal.web.pages.units import count_text

BASELINE_WINDOW: Final = timedelta(seconds=10)
_SWITCHOVER: Final = {"held_packets": "{:,} packets held", "waited_ms": "waited {} ms", "lost": "{:,} lost"}
_DEVICE_BADGES: Final = {
    None: Badge("running", "waiting"),
    True: Badge("ok", "applied"),
    False: Badge("failed", "rejected"),
}


def status_part(request: HttpRequest, chain: Chain) -> HttpResponse:
    """Show the live graph, a recent trace, and the measured latency."""
    now = chain_now(chain)
    if now.deployment is None or now.live_plan is None:
        return render(request, "chains/parts/status_now.html")
    trace = recent_trace(chain, now.deployment)
    hops = trace["hops"] if trace else []
    dropped = [hop["nf"] for hop in hops if hop["kind"] == "nf" and _is_dropped(hop)]
    content = now.live_plan.content
    graph = graph_html(
        "Live chain",
        content["root"],
        content["obligations"],
        alarmed={nf_name(alarm.data.get("nf")).partition(".")[0] for alarm in now.alarms},
        path={hop["nf"] for hop in hops},
        dropped=dropped[:1],
    )
    shown = {
        "graph": graph,
        "trace": trace
        and {**trace, "at": time_html(trace["at_s"]), "dropped": dropped, "table": _trace_table(hops)},
        "measured": _measured_table(now, now.live_plan),
    }
    return render(request, "chains/parts/status_now.html", shown)


def _is_dropped(hop: Json) -> bool:
    return str(hop["fate"]).startswith("drop")


def _trace_table(hops: list[Json]) -> Table:
    ordered = sorted(hops, key=lambda hop: (hop["at_us"] is None, hop["at_us"]))
    rows = [
        (
            f"{number} {hop['nf'] or hop['kind']}",
            hop["kind"],
            hop["server"],
            None if hop["at_us"] is None else f"+{latency_text(hop['at_us'] - ordered[0]['at_us'])}",
            latency_text(hop["took_us"]) if isinstance(hop["took_us"], int | float) else None,
            Badge("failed", "dropped") if _is_dropped(hop) else hop["fate"].replace("released", "forwarded"),
        )
        for number, hop in enumerate(ordered, 1)
    ]
    titles = ("Hop", "Kind", "Server", ">Arrival", ">Duration", "Result")
    return plain_table("trace-hops", "Hops of the traced packet", titles, rows)


def _measured_table(now: ChainNow, plan: Plan) -> Table:
    target_ms = now.chain.definition["slo_p99_ms"]
    rows: list[tuple[object, ...]] = []
    for name in ("p50", "p99"):
        predicted_us = plan.content["prediction"][f"{name}_us"]
        measured_us = getattr(now.fresh, f"latency_us_{name}", None)
        has_target = name == "p99" and measured_us is not None and target_ms is not None
        badge = target_badge(measured_us, target_ms * 1000) if has_target else None
        change = change_text(predicted_us, measured_us)
        rows.append((name, predicted_text(predicted_us), latency_text(measured_us), change, badge))
    rates_pps = plan.content["rate_pps"], now.fresh.rate_pps if now.fresh else None
    rows.append(("packets/s", *map(count_text, rates_pps), change_text(*rates_pps), None))
    titles = ("Metric", ">Predicted", ">Measured", ">Difference", "Target")
    return plain_table("measured", "Predicted and measured", titles, rows)


def baseline_part(request: HttpRequest, chain: Chain) -> HttpResponse:
    """Compare a hybrid chain with a live one that runs the same functions sequentially."""
    shown: dict[str, Any] = {}
    if pair := baseline_pair(chain):
        rows = []
        for name in ("p50", "p99"):
            values = [
                median_latency_us(each, name, BASELINE_WINDOW) for each in (pair.sequential, pair.hybrid)
            ]
            rows.append((name, *map(latency_text, values), change_text(*values)))
        titles = ("Latency", ">Sequential", ">Hybrid", ">Change")
        shown = {
            "pair": pair,
            "table": plain_table("baseline-rows", "Hybrid compared with sequential", titles, rows),
        }
    return render(request, "chains/parts/baseline.html", shown)


def deployment_part(request: HttpRequest, chain: Chain) -> HttpResponse:
    """Show where the deployment stands on each device, and how packets are replicated."""
    shown: dict[str, Any] = {"steering": _steering_table()}
    if deployment := deployment_shown(chain):
        devices = [
            (
                Cell(name, url=f"/chains/fabric/devices/?find={name}"),
                _DEVICE_BADGES[facts.get("ok")],
                facts.get("error") or f"revision {facts.get('revision')}",
            )
            for name, facts in deployment.devices.items()
        ]
        empty = f"On {', '.join(deployment.servers)}."
        told = deployment.told
        shown |= {
            "deployment": deployment,
            "badge": STATUS_BADGES.get(deployment.status, Badge("idle", deployment.status)),
            "live_at": deployment.live_at and time_html(deployment.live_at),
            "switchover": [
                text.format(told[key])
                for key, text in _SWITCHOVER.items()
                if isinstance(told.get(key), int | float)
            ],
            "devices": plain_table(
                "deployed-devices", "Devices", ("Device", "Status", "Details"), devices, empty
            ),
        }
    return render(request, "chains/parts/deployment.html", shown)


def _steering_table() -> Table:
    rows = [
        (
            row["device"],
            row["primitive"].replace("groups of the fabric", "fabric multicast"),
            row["group_count"] if row["role"] == "chains.switch" else None,
            "; ".join(
                f"{name}: {'available' if result == 'ok' else result}"
                for name, result in row["probed"].items()
                if name != row["primitive"]
            ),
            time_html(row["at_s"]),
        )
        for row in steering_list()
    ]
    titles = ("Device", "Method", ">Multicast groups", "Alternatives", "Reported")
    return plain_table("steering", "Packet replication by device", titles, rows)
