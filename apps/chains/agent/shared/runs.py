"""What a device knows of the paths that lead over it."""

import time
from collections import Counter
from collections.abc import Callable, Iterable
from typing import Protocol

from apps.chains.engine.plane.operators import Operator
from apps.chains.formats.device_spec import PathSpec

Emit = Callable[[str, dict[str, object]], None]


class Queue(Protocol):
    """What reports need of a merge (``fast.merges.Merge``)."""

    @property
    def depth(self) -> int:
        """Packets and nils that wait."""


class PathRun:
    """One epoch of one path on this device: what its operators did so far.

    Attributes:
        planned: itself; of a steered form, the run of the plan's own table, whose counters it shares.
    """

    def __init__(self, spec: PathSpec, planned: "PathRun | None" = None) -> None:
        self.spec, self.planned = spec, planned or self
        self.by_id = spec.table.by_id
        self.counters: dict[int, Counter[str]] = {operator.id: Counter() for operator in spec.table.operators}
        self.latencies_us: dict[int, list[float]] = {operator.id: [] for operator in spec.table.operators}
        # Of network functions: the same without the wait before them.
        self.services_us: dict[int, list[float]] = {operator.id: [] for operator in spec.table.operators}
        # Of merges: from the first branch to the last.
        self.waits_us: dict[int, list[float]] = {operator.id: [] for operator in spec.table.operators}
        self.merges: dict[int, Queue] = {}
        if planned:
            self.counters |= planned.counters
            self.latencies_us, self.services_us = planned.latencies_us, planned.services_us


class Device:
    """This device. ``name``: in operator tables; ``counters``: frames that meant nothing."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.own_mac = bytes(6)
        self.runs: dict[tuple[int, int], PathRun] = {}
        self.counters: Counter[str] = Counter()

    def install(self, paths: Iterable[PathSpec]) -> None:
        """Hold exactly these epochs; those that were there keep what they are doing."""
        planned = {(path.path, path.epoch): path for path in paths}
        forms = [(key, form) for key, path in planned.items() if (form := path.steered_form)]
        wanted = planned | {(form.path, form.epoch): form for _, form in forms}
        for key in self.runs.keys() - wanted.keys():
            del self.runs[key]
        for key, path in planned.items():
            # Same epoch, other addresses or limits: the table of an epoch never changes.
            self.runs.setdefault(key, PathRun(path)).spec = path
        for key, form in forms:
            self.runs.setdefault((form.path, form.epoch), PathRun(form, self.runs[key])).spec = form

    @property
    def planned_runs(self) -> list[PathRun]:
        """The runs that the portal knows: all but the steered forms."""
        return [run for run in self.runs.values() if run.planned is run]


def trace_hop(
    run: PathRun, packet_id: int, operator: Operator, took_us: float, is_dropped: bool
) -> dict[str, object]:
    """Return what is told of a traced packet at an operator."""
    return {
        "path": run.spec.path,
        "packet_id": packet_id,
        "operator": operator.id,
        "kind": operator.kind.value,
        "nf_index": operator.nf_index,
        "server": operator.server,
        "at_us": time.time_ns() // 1000,
        "took_us": round(took_us, 1),
        "fate": "dropped" if is_dropped else "passed",
    }
