"""Suite ``slices``: guarantees under overload and link failure, against the same traffic without slices."""

import time
from collections.abc import Callable, Collection, Iterator, Sequence
from typing import Any

from nfvportal.server.bench.rows import BenchOptions, Row
from tests.benchmarks import slices_admission
from tests.support.slice_lab import LATENCY_MS, SLICES, shares, slice_lab
from tests.support.waiting import wait_until


def _traffic_rows(phase: str, measured: dict[str, Any], promised: Collection[str]) -> Iterator[Row]:
    for name, share in shares(measured).items():
        goal = 0.9 if name in promised else None
        yield Row(f"{phase}_{name}_share_of_guarantee", share, "ratio", goal, "higher", detail=measured[name])
    yield Row(
        f"{phase}_control_p99_ms", measured["control"]["p99_ms"], "ms", LATENCY_MS if promised else None
    )
    if phase != "cut":
        load = min(measured["load"]), max(measured["load"])
        yield Row(f"{phase}_lowest_link_load", load[0], "ratio", 0.85, "higher", spread=load)


def _time_until(figure: str, condition: Callable[[], object]) -> Row:
    start_s = time.monotonic()
    wait_until(condition, figure, every_s=0.2)
    return Row(figure, time.monotonic() - start_s, "s")


def traffic(options: BenchOptions) -> Sequence[Row]:
    """Measure with slices, with the fiber cut, with it restored, and without slices."""
    seconds = 3 if options.quick else 10
    with slice_lab() as lab:
        before, start_s = lab.device_state(), time.time()
        lab.create("cameras")
        lab.wait_active()
        replies = lab.first_replies()
        assert replies["denied"] is None, "the packets must pass the chain"
        rows = [
            Row(
                "request_to_first_packet_s",
                replies["allowed"] - start_s,
                "s",
                10,
                detail={"quick": options.quick},
            )
        ]
        lab.create("control")
        lab.create("backup")
        lab.wait_active()
        rows += _traffic_rows("sliced", lab.measure(seconds), SLICES)
        lab.lab.fault("fiber", "blackhole")
        rows.append(_time_until("cut_to_alarm_s", lambda: lab.alarmed() == {"backup"}))
        rows += _traffic_rows("cut", lab.measure(seconds), ("control", "cameras"))
        lab.lab.clear("fiber")
        rows.append(_time_until("restore_to_recovery_s", lambda: not lab.alarmed()))
        rows += _traffic_rows("restored", lab.measure(seconds), SLICES)
        lab.delete_all()
        rows.append(_time_until("delete_to_clean_devices_s", lambda: lab.device_state() <= before))
        rows += _traffic_rows("unsliced", lab.measure(seconds), ())
    return rows


def crash(options: BenchOptions) -> Sequence[Row]:
    """Kill the workers while a slice with a chain is created, and again while it is deleted."""
    with slice_lab() as lab:
        before, start_s = lab.device_state(), time.monotonic()
        lab.create("cameras")
        interrupted = int(lab.kill_workers())
        lab.wait_active()
        created = Row("killed_create_to_active_s", time.monotonic() - start_s, "s")
        lab.delete_all()
        interrupted += lab.kill_workers()
        deleted = _time_until("killed_delete_to_clean_devices_s", lambda: lab.device_state() <= before)
    return [created, deleted, Row("interrupted_jobs", interrupted, "count", 2, "higher")]


PARTS = {"traffic": traffic, "crash": crash, "admission": slices_admission.run}
