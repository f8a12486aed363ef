"""What a server's forwarder spends on a packet, step by step and without processes: mirror, merge, wire.

By itself: ``python -m tests.benchmarks.chains_steps``. Costs per packet in user space, of this process's own time.
"""

import sys
import time
from collections.abc import Sequence
from statistics import median

from apps.chains.agent.fast.exits import Out
from apps.chains.engine.hybrid import Copy, Nf, Node, Parallel, Series
from apps.chains.engine.plane.operators import OperatorKind
from apps.chains.engine.plane.shim import Shim, shim_encode
from nfvportal.server.bench.rows import BenchOptions, Row, format_table
from tests.benchmarks.chains_plane import chain_of, frames_of
from tests.support.server_bench import ONE, THREE, TWO, ServerBench, mac_of

PACKETS, QUICK_PACKETS = 20_000, 2_000
REPETITIONS = 5
BURST = 100
# The slowest merge of a Python prototype, on two cores.
MERGE_GOAL_US = 4.1
SHARED = (Copy.SHARED,) * 3
AWAY = (Nf(0, TWO), Nf(1, THREE), Nf(2, TWO))


def step_us(root: Node, kind: OperatorKind, frames: Sequence[bytes]) -> float:
    """Return what it costs to take packets to the first operator of a kind, until they are ready to be sent on."""
    bench = ServerBench(root, chain_of(["monitor"] * 3))
    operator = next(one for one in bench.run.spec.table.operators if one.kind is kind and one.server == ONE)
    branches = operator.merge.branch_count if operator.merge is not None else 1
    bench.server.outbox.set(Out.descriptor, -1)  # what a wire costs is not asked
    took_ns = 0
    for first in range(0, len(frames), BURST):
        for number, frame in enumerate(frames[first : first + BURST], first + 1):
            for branch in range(branches):
                shim = Shim(7, operator.id, 1, number, number, branch)
                bench.ring.put(shim_encode(mac_of(ONE), bytes(6), shim, frame))
        started_ns = time.process_time_ns()
        assert not bench.receive()
        took_ns += time.process_time_ns() - started_ns
        bench.is_empty()
    bench.close()
    return took_ns / 1000 / len(frames)


def step_rows(options: BenchOptions) -> list[Row]:
    """Return the cost of mirror, merge and wire per packet, interleaved."""
    frames = frames_of(QUICK_PACKETS if options.quick else PACKETS, options.seed)
    steps: dict[str, tuple[Node, OperatorKind, float | None]] = {
        "merge of 3 branches": (Parallel(AWAY, SHARED, ONE), OperatorKind.MERGE, MERGE_GOAL_US),
        "frame to a network function": (Series(tuple(Nf(n, ONE) for n in range(3))), OperatorKind.NF, None),
    }
    found: dict[str, list[float]] = {name: [] for name in steps}
    for _ in range(REPETITIONS):
        for name, (root, kind, _) in steps.items():
            found[name].append(step_us(root, kind, frames))
    return [
        Row(
            f"plane: {name}, user space, per packet",
            median(values),
            "us",
            goal=steps[name][2],
            n=len(values),
            spread=(min(values), max(values)),
            detail={"packets": len(frames), "quick": options.quick},
        )
        for name, values in found.items()
    ]


if __name__ == "__main__":
    print(format_table(step_rows(BenchOptions(quick="--quick" in sys.argv))))
