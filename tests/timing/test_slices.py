"""Slices in a whole portal, judged by real packets. ``bench slices`` measures the times and the p99 latency."""

import pytest

from tests.support.slice_lab import SLICES, shares, slice_lab
from tests.support.waiting import wait_until


def measured_with_guarantees(lab, names):
    """A stall of the machine spoils a short measurement, so allow several."""
    for _ in range(10):
        measured = lab.measure(1.5)
        if all(shares(measured)[name] >= 0.9 for name in names):
            return measured
    pytest.fail(f"{names} must get their guarantees: {measured}")


def test_slices_survive_overload_a_cut_link_and_killed_workers():
    with slice_lab(ALARM_DELAYS="slices.degraded=5/2") as lab:
        before = lab.device_state()
        for name in ("control", "backup", "cameras"):
            lab.create(name)
        lab.kill_workers(skips_timeout=True)
        lab.wait_active()
        assert {line.partition(":")[0] for line in lab.device_state() - before} >= {
            "branch-edge",
            "gw-a",
            "gw-b",
        }
        sliced = measured_with_guarantees(lab, list(SLICES))
        assert lab.first_replies()["denied"] is None

        lab.lab.fault("fiber", "blackhole")
        assert shares(measured_with_guarantees(lab, ["control", "cameras"]))["backup"] < 0.6
        wait_until(lambda: lab.alarmed() == {"backup"}, "only the lowest priority is degraded", every_s=0.2)
        lab.lab.clear("fiber")
        wait_until(lambda: not lab.alarmed(), "no slice is degraded", every_s=0.2)
        measured_with_guarantees(lab, list(SLICES))

        lab.delete_all()
        lab.kill_workers(skips_timeout=True)
        wait_until(lambda: lab.device_state() <= before, "nothing is left on the devices", every_s=0.5)
        plain = lab.measure(1.5)
        assert shares(plain)["backup"] < 0.8
        assert plain["control"]["p50_ms"] > 2 * sliced["control"]["p50_ms"]
