"""Suites are run whole or by part."""

import os
from importlib import import_module
from pathlib import Path
from typing import Any

import pytest

from nfvportal.common.errors import InvalidInputError
from nfvportal.server.bench.results import result_read, result_write
from nfvportal.server.bench.rows import BenchOptions
from nfvportal.server.bench.steal import processors_awake, processors_may_halt
from nfvportal.server.bench.suites import SUITES, suite_run
from tests.support.waiting import wait_until


@pytest.mark.parametrize("name", SUITES)
def test_a_wrong_part_names_the_right_ones(name: str) -> None:
    parts = import_module(SUITES[name].module).PARTS
    with pytest.raises(InvalidInputError, match=", ".join(parts)):
        suite_run(name, BenchOptions(), "no such part")


def test_a_part_leaves_the_figures_of_others(tmp_path: Path) -> None:
    def result(**values: float) -> dict[str, Any]:
        return {"suite": "lab", "rows": [{"figure": name, "value": value} for name, value in values.items()]}

    result_write(tmp_path, result(a=1, b=1), is_part=False)
    result_write(tmp_path, result(b=2), is_part=True)
    assert result_read(tmp_path, "lab") == result(a=1, b=2)
    result_write(tmp_path, result(c=3), is_part=False)
    assert result_read(tmp_path, "lab") == result(c=3)


def test_who_keeps_a_processor_awake_gives_way_and_ends_with_the_run() -> None:
    with processors_awake() as ids:
        wait_until(lambda: {os.sched_getscheduler(each) for each in ids} == {os.SCHED_IDLE}, "all give way")
        assert [os.sched_getaffinity(each) for each in ids] == [{each} for each in os.sched_getaffinity(0)]
    assert not any(Path(f"/proc/{each}").exists() for each in ids)


def test_processors_may_halt_during_a_measurement_of_cpu_time() -> None:
    def stopped() -> set[bool]:
        return {"State:\tT" in Path(f"/proc/{each}/status").read_text() for each in ids}

    with processors_awake() as ids:
        with processors_may_halt():
            wait_until(lambda: stopped() == {True}, "all are stopped")
        wait_until(lambda: stopped() == {False}, "all run again")
