"""Runs the benchmark suites that the manifests declare."""

import os
import platform
import sys
import time
import traceback
from collections.abc import Callable, Mapping, Sequence
from contextlib import nullcontext
from importlib import import_module
from typing import Any

from nfvportal.agent.runner import can_schedule_realtime
from nfvportal.common.errors import InvalidInputError
from nfvportal.lab.launch import LabForbidden
from nfvportal.plugins.registry import registry
from nfvportal.server.bench.rows import BenchOptions, Row
from nfvportal.server.bench.steal import has_host, processors_awake

Part = Callable[[BenchOptions], Sequence[Row]]


SUITES = registry().benchmarks
NEEDS_CHECKOUT = "{0} needs a git checkout of nfvportal, which has the benchmarks. There, run `make {0}`."


def machine_facts() -> dict[str, Any]:
    """Return what the figures depend on: cores, kernel, real-time scheduling, Python, user."""
    return {
        "cores": os.cpu_count(),
        "kernel": platform.release(),
        "realtime": can_schedule_realtime(),
        "python": platform.python_version(),
        "user": "root" if os.geteuid() == 0 else "ordinary",
    }


def suite_run(name: str, options: BenchOptions, only: str | None = None) -> dict[str, Any]:
    """Run one suite, or one part of it, and return ``{suite, title, machine, seed, quick, rows}``.

    Raises:
        InvalidInputError: no suite or no part of that name, or a package is missing.
    """
    suite = SUITES.get(name)
    if suite is None:
        raise InvalidInputError("suite", f"must be one of {', '.join(SUITES)}, or all")
    try:
        parts: Mapping[str, Part] = import_module(suite.module).PARTS
    except ModuleNotFoundError as error:
        raise InvalidInputError(
            "suite", f"needs {error.name}, which `make bench` or `make test` installs"
        ) from error
    if only is not None and only not in parts:
        raise InvalidInputError("only", f"must be a part of {name}: {', '.join(parts)}")
    is_awake = suite.needs_exact_timers and has_host()
    with processors_awake() if is_awake else nullcontext():
        rows = [
            row for part in parts if only in {None, part} for row in _part_run(part, parts[part], options)
        ]
    return {
        "suite": name,
        "title": suite.title,
        "machine": {**machine_facts(), "kept_awake": is_awake},
        "seed": options.seed,
        "quick": options.quick,
        "rows": rows,
    }


def _part_run(name: str, part: Part, options: BenchOptions) -> Sequence[Row]:
    started_s = time.monotonic()
    try:
        return part(options)
    except Exception as error:  # what the other parts measured is worth its time
        if not isinstance(error, LabForbidden):
            traceback.print_exc()
        return [Row(f"{name}: not measured", None, "", goal=0.0, detail={"reason": str(error)[-500:]})]
    finally:
        sys.stderr.write(f"{name}: {time.monotonic() - started_s:.0f} s\n")
