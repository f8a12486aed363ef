"""What a server tells about its operators every second, as columns."""

import time
from collections import Counter
from collections.abc import Iterable, Mapping
from itertools import islice
from typing import Any, Final

from apps.chains.agent.hosts.base import Instance
from apps.chains.agent.shared.reports import bins_of, percentile
from apps.chains.agent.shared.runs import Device, PathRun
from apps.chains.engine.plane.operators import Operator, OperatorKind

NF_COUNTERS_MAX: Final = 64
_NO_COUNTERS: Final = frozenset({"in", "out", "drop", "timed_out", "queue_full", "unmatched"})


def server_columns(device: Device, instances: Iterable[Instance]) -> dict[str, list[object]]:
    """Return counters since each epoch was installed, and the last second's latencies, which start anew."""
    places = {place: one for one in instances for place in one.spec.places}
    columns: dict[str, list[object]] = {}
    at_s = round(time.time(), 3)
    for run in device.planned_runs:
        for operator in run.spec.table.operators:
            if operator.server != device.name and not run.counters[operator.id]:
                continue
            nf = None
            if operator.kind is OperatorKind.NF:
                nf = places.get((run.spec.path, run.spec.epoch, operator.route, operator.nf_index or 0))
            for name, value in {"at_s": at_s, **_row(run, operator, nf)}.items():
                columns.setdefault(name, []).append(value)
    return columns


def _row(run: PathRun, operator: Operator, nf: Instance | None) -> dict[str, object]:
    counters, merge = run.counters[operator.id], run.merges.get(operator.id)
    told = nf.counters if nf is not None else Counter[str]()
    latencies, run.latencies_us[operator.id] = sorted(run.latencies_us[operator.id]), []
    services, run.services_us[operator.id] = sorted(run.services_us[operator.id]), []
    waits, run.waits_us[operator.id] = run.waits_us[operator.id], []
    status = nf.status() if nf is not None and not run.spec.is_return else {}
    return {
        "path": run.spec.path,
        "epoch": run.spec.epoch,
        "operator": operator.id,
        "kind": operator.kind.value,
        "nf": nf.spec.instance if nf is not None else "",
        "in": counters["in"],
        "out": counters["out"],
        "drop": counters["drop"],
        "copy": counters["copy"],
        "merge": counters["merged"],
        "timeout": counters["timed_out"] + told["timed_out"],
        "lost": counters["lost"] + counters["table_full"] + told["queue_full"],
        "late": counters["late"],
        "conflict": counters["conflict"] + told["unmatched"],
        "latency_us_p50": percentile(latencies, 0.5),
        "latency_us_p99": percentile(latencies, 0.99),
        "service_us_p50": percentile(services, 0.5),
        "latency_bins": bins_of(latencies if merge is None else waits),
        "queue": nf.host.depth if nf is not None else merge.depth if merge is not None else 0,
        "nf_counters": _nf_counters(status) or None,
        "nf_error": str(status.get("program_error") or status.get("start_error") or "")[:500] or None,
        "views": status.get("views"),
        # A rate limiter blocks no connection.
        "drops": nf.drop_log.take(time.monotonic()) if nf and nf.spec.type != "rate_limiter" else None,
    }


def _nf_counters(status: Mapping[str, Any]) -> dict[str, int]:
    """Return the counts in an NF's status that have no column of their own."""
    counts = {name: value for name, value in status.items() if name not in _NO_COUNTERS and value}
    return {
        name[:64]: min(value, 2**53)
        for name, value in islice((status.get("own_counters", {}) | counts).items(), NF_COUNTERS_MAX)
        if type(value) is int and value >= 0 and not name.endswith("_pid")
    }
