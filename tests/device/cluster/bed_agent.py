"""The role ``cluster.member`` as a process of ``etcd_bed``: specs on stdin, samples on stdout, one JSON a line."""

import asyncio
import json
import sys
import traceback
from collections.abc import Mapping, Sequence
from pathlib import Path

from apps.cluster.agent.member import Member
from nfvportal.common.errors import InvalidInputError


class Context:
    """Prints samples and drops events."""

    def __init__(self, state_dir: Path) -> None:
        self.device, self.role, self.state_dir = state_dir.name, "cluster.member", state_dir

    def emit(self, event: str, data: Mapping[str, object], at_s: float | None = None) -> None:
        pass

    def sample(self, columns: Mapping[str, Sequence[object]]) -> None:
        print(json.dumps(columns), flush=True)


async def main() -> None:
    role = Member(Context(Path(sys.argv[1])))
    while line := await asyncio.to_thread(sys.stdin.readline):
        try:
            await role.apply(json.loads(line))
        except InvalidInputError:
            traceback.print_exc()


if __name__ == "__main__":
    asyncio.run(main())
