"""The tab Counters of a chain."""

import time
from collections.abc import Iterator
from typing import Any, Final

from django.http import HttpRequest, HttpResponse
from django.shortcuts import render
from django.utils.html import format_html

from apps.chains.engine.plane.compile import CLASSIFIER
from apps.chains.events import HopData
from apps.chains.models import Chain, Deployment, LatencySample
from apps.chains.selectors import FRESH, hop_list
from apps.chains.selectors.live import chain_now
from apps.chains.selectors.words import latency_text, nf_name
from apps.chains.views.graphs import Json
from apps.chains.views.parts import plain_table
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.web.pages.tables import Table, time_html
from nfvportal.portal.web.pages.units import count_text

_COUNTS: Final = {
    "rate_pps": "Packets/s",
    "in": "In",
    "out": "Out",
    "drop": "Dropped",
    "copy": "Copied",
    "merge": "Merged",
}
_FAULTS: Final = {"timeout": "Timeouts", "lost": "Lost", "late": "Late", "conflict": "Conflicts"}
# Counters of traffic that an NF passes without inspecting all of it.
_UNINSPECTED: Final = {
    "long_http_bodies": "HTTP bodies beyond 100 kB",
    "unparsed_flows": "flows that it cannot parse",
    "unparsed_packets": "packets that it cannot parse or track",
    "stream_gaps": "gaps in TCP streams",
    "memcap_drops": "segments without memory",
    "capture_drops": "packets that it was too slow to read",
    "released_flows": "released flows",
    "mptcp_unknown_packets": "MPTCP packets without a known connection",
}


def counters_part(request: HttpRequest, chain: Chain) -> HttpResponse:
    """Show the counters of each hop since the deployment, and the latency of the last second."""
    now = chain_now(chain)
    if now.deployment is None or now.live_plan is None:
        return render(request, "chains/parts/counters_now.html")
    hops = hop_list(chain, now.deployment.epoch)
    there, back = ([hop for hop in hops if hop["is_return"] == wanted] for wanted in (False, True))
    sample = next((each for each in now.samples if each.epoch == now.deployment.epoch), None)
    whole, whole_back = _whole_chain(sample, now.deployment) if sample else ([], [])
    newest_s = max((hop["at_s"] for hop in hops), default=time.time())
    counters = sample.counters if sample else {}
    shown = {
        "hops": _hops_table([*whole, *there, *whole_back, *back]),
        "stale_since": time_html(newest_s) if time.time() - newest_s > FRESH.total_seconds() else "",
        "offload": " ".join(_offload(counters)),
        "replies": _replies(counters),
        "errors": [
            f"{_label(hop)} on {hop['device']}: {hop['nf_error']}" for hop in there if hop.get("nf_error")
        ],
        "uninspected": list(_uninspected(there)),
        "nf_counters": _nf_counters_table(there),
        "histograms": _histograms_table(there),
    }
    return render(request, "chains/parts/counters_now.html", shown)


def _whole_chain(sample: LatencySample, deployment: Deployment) -> tuple[list[HopData], list[HopData]]:
    """Return the attachment point's own counters as a hop, for each direction that has them."""
    device = (
        Device.objects.filter(pk=deployment.device_ids[CLASSIFIER]).values_list("name", flat=True).first()
    )

    def hop(label: str, counters: Json) -> HopData:
        names = {"in": "in", "out": "out", "drop": "dropped", "timeout": "timed_out", "queue": "in_flight"}
        return {"label": label, "device": device} | {to: counters.get(of) for to, of in names.items()}

    measured = {name: getattr(sample, name) for name in ("rate_pps", "latency_us_p50", "latency_us_p99")}
    there = hop("whole chain", sample.counters) | measured | {"lost": sample.counters.get("lost")}
    replies = sample.counters.get("replies")
    return [there], [hop("return path", replies)] if replies else []


def _label(hop: HopData) -> str:
    if "label" in hop:
        return str(hop["label"])
    name = (nf_name(hop["nf"]) or "network function") if hop["kind"] == "nf" else hop["kind"]
    return f"{'return: ' if hop['is_return'] else ''}{hop['operator']} {name}"


def _fault(count: int | None) -> str:
    return (
        format_html('<span class="fault-count">{}</span>', count_text(count)) if count else count_text(count)
    )


def _hops_table(hops: list[HopData]) -> Table:
    rows = [
        (
            _label(hop),
            hop["device"],
            *(count_text(hop.get(name)) for name in _COUNTS),
            *(_fault(hop.get(name)) for name in _FAULTS),
            latency_text(hop.get("latency_us_p50")),
            latency_text(hop.get("latency_us_p99")),
            count_text(hop.get("queue")),
        )
        for hop in hops
    ]
    numbers = (*_COUNTS.values(), *_FAULTS.values(), "p50", "p99", "Queue")
    titles = ("Hop", "Server", *(f">{title}" for title in numbers))
    return plain_table("hops", "Counters per hop", titles, rows, "No counters yet.")


def _both_directions(counters: Json, name: str) -> int:
    return int((counters.get(name) or 0) + (counters.get("replies", {}).get(name) or 0))


def _offload(counters: Json) -> Iterator[str]:
    """Say what the kernel carries, or why not, and why NFs count fewer packets than the whole chain."""
    if _both_directions(counters, "kernel_stages"):
        yield "The kernel steers packets through this chain's programs and appliances."
    if packets := _both_directions(counters, "offloaded"):
        flows = _both_directions(counters, "offloaded_flows")
        yield f"Flow offload, both directions. Flows in the kernel: {flows:,}. Packets forwarded there: {packets:,}."
    if problem := counters.get("kernel_problem"):
        yield f"Packets pass user space, because {problem}."
    if 0 < _both_directions(counters, "processed") < _both_directions(counters, "in"):
        yield "NFs count the frames that they process; one frame can stand for many packets."


def _replies(counters: Json) -> str:
    sent, suppressed = (_both_directions(counters, name) for name in ("replies_sent", "replies_suppressed"))
    if not sent and not suppressed:
        return ""
    return (
        f"Replies to dropped packets: {sent:,} sent, {suppressed:,} suppressed "
        "(rate limit, or packets such as multicast that get none)."
    )


def _uninspected(hops: list[HopData]) -> Iterator[str]:
    for hop in hops:
        counters = hop.get("nf_counters", {})
        parts = [f"{words}: {counters[name]:,}" for name, words in _UNINSPECTED.items() if counters.get(name)]
        if parts:
            yield f"{_label(hop)} on {hop['device']} has inspected some traffic only in part ({'; '.join(parts)})."


def _nf_counters_table(hops: list[HopData]) -> Table:
    rows = [
        (_label(hop), hop["device"], name, count_text(value))
        for hop in hops
        for name, value in sorted(hop.get("nf_counters", {}).items())
    ]
    return plain_table("nf-counters", "NF counters", ("NF", "Server", "Counter", ">Value"), rows)


def _histograms_table(hops: list[HopData]) -> Table:
    """Bin ``i`` starts at 2^i microseconds. Only the range that some hop uses is shown."""
    measured = [hop for hop in hops if any(hop.get("latency_bins") or ())]
    used = [at for hop in measured for at, packets in enumerate(hop["latency_bins"]) if packets]
    bins = range(min(used), max(used) + 1) if used else range(0)
    rows: list[tuple[Any, ...]] = [
        (
            f"{_label(hop)}: wait time" if hop["kind"] == "merge" else _label(hop),
            *(count_text(hop["latency_bins"][at]) for at in bins),
            count_text(sum(hop["latency_bins"])),
        )
        for hop in measured
    ]
    titles = ("Packets with latency from", *(f">{latency_text(2**at)}" for at in bins), ">Total")
    return plain_table("histogram-rows", "Packets by latency", titles, rows, "No packets in the last second.")
