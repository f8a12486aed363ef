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
    """One epoch of one path on this device: what its operators did so far."""

    def __init__(self, spec: PathSpec) -> None:
        self.spec = spec
        self.by_id = spec.table.by_id
        self.counters: dict[int, Counter[str]] = {operator.id: Counter() for operator in spec.table.operators}
        self.latencies_us: dict[int, list[float]] = {operator.id: [] for operator in spec.table.operators}
        # Of network functions: the same without the wait before them.
        self.services_us: dict[int, list[float]] = {operator.id: [] for operator in spec.table.operators}
        # Of merges: from the first branch to the last.
        self.waits_us: dict[int, list[float]] = {operator.id: [] for operator in spec.table.operators}
        self.merges: dict[int, Queue] = {}


class Device:
    """This device. ``name``: in operator tables; ``counters``: frames that meant nothing."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.own_mac = bytes(6)
        self.runs: dict[tuple[int, int], PathRun] = {}
        self.counters: Counter[str] = Counter()

    def install(self, paths: Iterable[PathSpec]) -> None:
        """Hold exactly these epochs; those that were there keep what they are doing."""
        wanted = {(path.path, path.epoch): path for path in paths}
        for key in self.runs.keys() - wanted.keys():
            del self.runs[key]
        for key, path in wanted.items():
            # Same epoch, other addresses or limits: the table of an epoch never changes.
            self.runs.setdefault(key, PathRun(path)).spec = path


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
