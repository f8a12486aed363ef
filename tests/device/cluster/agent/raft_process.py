"""One real member in a process of its own, whose wall clock jumps and whose network can be cut.

Arguments: folder of all, key, own place among the members, most bytes per file (0: any), steps of the
kernel's help and ``switch`` with commas between, names.
"""

import asyncio
import mmap
import resource
import sys
import time
from pathlib import Path
from random import Random

from apps.cluster.agent.raft import node as raft_node
from apps.cluster.agent.raft.node import RaftNode
from apps.cluster.agent.raft.offloads import Step
from apps.cluster.agent.raft.wire import Received
from apps.cluster.engine.raft.protocol import AppendReply, Settings

SETTINGS = Settings(election_timeout_s=0.3, heartbeat_s=0.06)
COMPACT_EVERY = 200
raft_node.SWEEP_S = 0.05  # type: ignore[misc]  # leaders do not live long here, and shall have the kernel's help


async def serve(folder: Path, key: bytes, place: int, steps: str, names: tuple[str, ...]) -> None:
    with (folder / "losses").open("r+b") as file:
        losses = mmap.mmap(file.fileno(), 0)
    by_lease = place % 2 == 0  # so leaders of both kinds are tried
    node = RaftNode(
        names[place],
        folder / str(place),
        key,
        names,
        SETTINGS,
        steps=[Step(step) for step in steps.split(",") if step not in ("", "switch")],
        has_switch="switch" in steps,
        by_lease=by_lease,
        compact_every=COMPACT_EVERY,
    )
    take, replies, rng = node.wire.take, node.help.replies, Random(place)

    def is_lost(source: str) -> bool:
        return source in names and rng.random() * 100 < losses[names.index(source) * len(names) + place]

    def lossy_take(datagram: bytes, source: str) -> Received | None:
        return None if is_lost(source) else take(datagram, source)

    def lossy_replies() -> list[AppendReply]:
        return [reply for reply in replies() if not is_lost(reply.source)]

    node.wire.take = lossy_take  # type: ignore[method-assign]
    node.help.replies = lossy_replies  # type: ignore[method-assign]
    await asyncio.get_running_loop().create_future()


if __name__ == "__main__":
    clock = Random(int(sys.argv[3]))
    time.time = lambda: clock.uniform(0, 4e9)
    if most_bytes := int(sys.argv[4]):
        resource.setrlimit(resource.RLIMIT_FSIZE, (most_bytes, most_bytes))
    asyncio.run(
        serve(
            Path(sys.argv[1]), bytes.fromhex(sys.argv[2]), int(sys.argv[3]), sys.argv[5], tuple(sys.argv[6:])
        )
    )
